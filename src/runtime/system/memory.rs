//! The default memory limits for data, clients and scripts, according to the available memory.

use std::fs;
use std::path::Path;

use netdb_config::{CLIENT_MEMORY_MIN, Config, MEMORY_BUDGET_MIN};

use super::cgroup;

/// By default, data may take one part in this many of the memory. The system caches files in the
/// rest, several nodes may share a machine, and a node needs memory for more than data.
const BUDGET_PART: u64 = 4;

/// By default, a node without a disk may fill one part in this many of the memory with data.
const BUDGET_PART_IN_MEMORY: u64 = 2;

/// By default, requests, replies and other memory of clients may take one part in this many.
const CLIENTS_PART: u64 = 4;

/// The highest default for clients: enough for a script of two million small writes, about what
/// Redis does in two seconds. More would only be taken from the data.
const CLIENT_MEMORY_DEFAULT_MAX: u64 = 4_000_000_000;

/// By default, scripts may take one part in this many of the memory. With data in memory and
/// clients, this leaves a twelfth for all else.
const SCRIPTS_PART: u64 = 6;

/// The lowest limit for scripts: half of it for the shares of the threads, and half for one script
/// that handles long values.
const SCRIPT_MEMORY_MIN: u64 = 128 * 1024 * 1024;

/// The highest limit for scripts, unless `--client-memory` is higher. As a rule only a faulty
/// script fills it.
const SCRIPT_MEMORY_MAX: u64 = 1024 * 1024 * 1024;

/// Assumed if the machine does not report its memory. Any machine has this much today.
const UNKNOWN: u64 = 4_000_000_000;

/// The default memory budget for data.
pub fn default_budget(is_in_memory: bool) -> u64 {
    let part = if is_in_memory {
        BUDGET_PART_IN_MEMORY
    } else {
        BUDGET_PART
    };
    (available(Path::new("/")) / part).max(MEMORY_BUDGET_MIN)
}

/// The limit for the memory that all clients together cause, with requests, replies and so on: as
/// configured, or according to the available memory.
pub fn client_memory(config: &Config) -> u64 {
    match config.client_memory {
        0 => default_client_memory(available(Path::new("/"))),
        configured => configured,
    }
}

fn default_client_memory(available: u64) -> u64 {
    (available / CLIENTS_PART).clamp(CLIENT_MEMORY_MIN, CLIENT_MEMORY_DEFAULT_MAX)
}

/// The limit for the memory that all scripts together take in Lua.
pub fn script_memory(config: &Config) -> u64 {
    let most = SCRIPT_MEMORY_MAX.max(config.client_memory);
    (available(Path::new("/")) / SCRIPTS_PART).clamp(SCRIPT_MEMORY_MIN, most)
}

/// The memory that this process takes, as the system counts it, in bytes; none if the system does not
/// say.
pub fn resident_bytes() -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    kib_of(&status, "VmRSS:")
}

/// The memory that this process may use: that of the machine, or the limit of a control group of
/// the process. `root` is `/`, or a directory that stands for it in tests.
fn available(root: &Path) -> u64 {
    let machine = fs::read_to_string(root.join("proc/meminfo")).ok();
    let machine = machine.and_then(|text| kib_of(&text, "MemTotal:"));
    let limits = machine.into_iter().chain(cgroup::memory_limit(root));
    limits.min().unwrap_or(UNKNOWN)
}

/// The bytes in the line that begins with `name`, where the system has written KiB.
pub fn kib_of(text: &str, name: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    let kib: u64 = line.split_whitespace().next()?.parse().ok()?;
    kib.checked_mul(1_024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_machine_says_what_it_has() {
        let text = "MemFree:  1 kB\nMemTotal:       24594104 kB\nBuffers: 2 kB\n";
        assert_eq!(kib_of(text, "MemTotal:"), Some(24_594_104 * 1_024));
        assert_eq!(kib_of("MemTotal: many kB", "MemTotal:"), None);
        assert_eq!(kib_of("", "MemTotal:"), None);
        assert!(default_budget(false) >= MEMORY_BUDGET_MIN);
        assert!(default_budget(true) >= default_budget(false));
    }

    #[test]
    fn the_least_of_machine_and_control_group_counts() {
        let root = tempfile::tempdir().unwrap();
        let write = |path: &str, text: &str| {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        };
        assert_eq!(available(root.path()), UNKNOWN);
        write("proc/meminfo", "MemTotal: 8000000 kB\n");
        assert_eq!(available(root.path()), 8_192_000_000);
        write("proc/self/cgroup", "0::/service\n");
        let mount = "30 23 0:26 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw\n";
        write("proc/self/mountinfo", mount);
        write("sys/fs/cgroup/service/memory.max", "2000000000\n");
        assert_eq!(available(root.path()), 2_000_000_000);
    }

    #[test]
    fn clients_get_a_part_unless_it_is_configured() {
        assert_eq!(default_client_memory(64_000_000_000), 4_000_000_000);
        assert_eq!(default_client_memory(8_000_000_000), 2_000_000_000);
        assert_eq!(default_client_memory(2_000_000_000), 500_000_000);
        assert_eq!(default_client_memory(100_000_000), CLIENT_MEMORY_MIN);
        let config = Config {
            client_memory: 7,
            ..Config::default()
        };
        assert_eq!(client_memory(&config), 7);
        assert!(client_memory(&Config::default()) >= CLIENT_MEMORY_MIN);
    }
}
