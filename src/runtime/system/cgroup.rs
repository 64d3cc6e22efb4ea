//! The memory limit of this process's control groups.
//!
//! A service manager or a container runtime puts a process into a group of its own, which may lie
//! deep below the root. The limit of each group holds for all groups below it, so the lowest limit
//! counts, from the process's own group up to the highest visible one.

use std::ffi::OsString;
use std::fs;
use std::os::unix::ffi::OsStringExt;
use std::path::{Component, Path, PathBuf};

const V2_LIMIT: &str = "memory.max";

/// The lowest limit of the process's own group and all groups above it, in bytes; none if there is
/// no limit. `root` is `/`, or a directory that stands for it in tests.
pub(super) fn memory_limit(root: &Path) -> Option<u64> {
    let groups = fs::read_to_string(root.join("proc/self/cgroup")).ok()?;
    let mounts = fs::read(root.join("proc/self/mountinfo")).ok()?;
    let mounts = mounts.split(|byte| *byte == b'\n').filter_map(Mount::parse);
    let limits = mounts.filter_map(|mount| {
        let group = groups.lines().find_map(|line| mount.own_group(line))?;
        let top = root.join(mount.point.strip_prefix("/").ok()?);
        least_limit(&top, group, mount.limit)
    });
    limits.min()
}

/// The lowest limit of the group at the path `group` below `top` and of all groups above it, `top`
/// included.
fn least_limit(top: &Path, group: &Path, file: &str) -> Option<u64> {
    let groups = group.ancestors().map(|group| top.join(group).join(file));
    let limits = groups.filter_map(|path| fs::read_to_string(path).ok()?.trim().parse().ok());
    limits.min()
}

/// A mounted hierarchy of control groups.
struct Mount {
    /// The group at the mount point. It is not the root in a container that sees only its own
    /// groups.
    group: PathBuf,
    point: PathBuf,
    /// The file in each group with the limit: a number of bytes, or `max` in version 2.
    limit: &'static str,
}

impl Mount {
    /// Parses a line of `/proc/self/mountinfo`; none for other file systems, and for hierarchies
    /// without memory. The fields are described in proc_pid_mountinfo(5).
    fn parse(line: &[u8]) -> Option<Self> {
        let mut fields = line.split(|byte| *byte == b' ');
        let (group, point) = (fields.nth(3)?, fields.next()?);
        let mut filesystem = fields.skip_while(|field| *field != b"-").skip(1);
        let kind = filesystem.next()?;
        let options = filesystem.nth(1)?;
        let has_memory = || options.split(|byte| *byte == b',').any(|o| o == b"memory");
        let limit = match kind {
            b"cgroup2" => V2_LIMIT,
            b"cgroup" if has_memory() => "memory.limit_in_bytes",
            _ => return None,
        };
        Some(Self {
            group: unescaped(group),
            point: unescaped(point),
            limit,
        })
    }

    /// The path of the process's own group below the mount point, if `line` of `/proc/self/cgroup`
    /// is about this hierarchy: `ID:CONTROLLERS:GROUP`, where version 2 names no controllers.
    fn own_group<'a>(&self, line: &'a str) -> Option<&'a Path> {
        let mut fields = line.splitn(3, ':').skip(1);
        let (mut controllers, group) = (fields.next()?.split(','), Path::new(fields.next()?));
        let controller = if self.limit == V2_LIMIT { "" } else { "memory" };
        if !controllers.any(|name| name == controller) {
            return None;
        }
        // A group outside of the mounted part is not visible. A container runtime mounts the
        // container's own group, so the limit at the mount point is the right one.
        let below = group.strip_prefix(&self.group).unwrap_or(Path::new(""));
        let mut names = below.components();
        if names.all(|name| matches!(name, Component::Normal(_))) {
            Some(below)
        } else {
            Some(Path::new(""))
        }
    }
}

/// Decodes a path of `/proc/self/mountinfo`, which writes blanks and backslashes as `\` and three
/// octal digits.
fn unescaped(field: &[u8]) -> PathBuf {
    let mut parts = field.split(|byte| *byte == b'\\');
    let mut path = parts.next().unwrap_or_default().to_vec();
    for part in parts {
        let (digits, rest) = part.split_at_checked(3).unwrap_or_default();
        let digits = str::from_utf8(digits).unwrap_or_default();
        path.extend(u8::from_str_radix(digits, 8));
        path.extend(rest);
    }
    PathBuf::from(OsString::from_vec(path))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A directory with these files, which stands for `/`.
    fn system(files: &[(&str, &str)]) -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        root
    }

    const UNIFIED: &str = "30 23 0:26 / /sys/fs/cgroup rw,nosuid shared:9 - cgroup2 cgroup2 rw\n";

    #[test]
    fn a_service_has_the_least_limit_of_its_own_group_and_its_parents() {
        let service = "sys/fs/cgroup/system.slice/netdb.service";
        let slice = "sys/fs/cgroup/system.slice/memory.max";
        let max = format!("{service}/memory.max");
        for (own, parent, least) in [
            ("500000000\n", "max\n", Some(500_000_000)),
            ("500000000\n", "400000000\n", Some(400_000_000)),
            ("max\n", "700000000\n", Some(700_000_000)),
            ("max\n", "max\n", None),
        ] {
            let root = system(&[
                ("proc/self/cgroup", "0::/system.slice/netdb.service\n"),
                ("proc/self/mountinfo", UNIFIED),
                (&max, own),
                (slice, parent),
            ]);
            assert_eq!(memory_limit(root.path()), least, "{own}{parent}");
        }
    }

    #[test]
    fn the_first_version_is_mounted_for_each_controller() {
        let mounts = "33 32 0:30 / /sys/fs/cgroup/cpu rw - cgroup cgroup rw,cpu\n\
                      36 32 0:33 / /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n\
                      42 32 0:39 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw\n";
        let root = system(&[
            ("proc/self/cgroup", "4:memory:/jobs/7\n1:cpu:/\n0::/\n"),
            ("proc/self/mountinfo", mounts),
            (
                "sys/fs/cgroup/memory/memory.limit_in_bytes",
                "9223372036854771712\n",
            ),
            (
                "sys/fs/cgroup/memory/jobs/memory.limit_in_bytes",
                "3000000000\n",
            ),
            (
                "sys/fs/cgroup/memory/jobs/7/memory.limit_in_bytes",
                "2000000000\n",
            ),
            ("sys/fs/cgroup/cpu/jobs/7/memory.limit_in_bytes", "1\n"),
        ]);
        assert_eq!(memory_limit(root.path()), Some(2_000_000_000));
    }

    #[test]
    fn a_container_sees_its_own_group_at_the_mount_point() {
        let seen = |group: &str, mounted: &str| {
            let mount =
                format!("36 32 0:33 {mounted} /sys/fs/c\\040g rw - cgroup cgroup rw,memory\n");
            let root = system(&[
                ("proc/self/cgroup", &format!("4:cpu,memory:{group}\n")),
                ("proc/self/mountinfo", &mount),
                ("sys/fs/c g/memory.limit_in_bytes", "600000000\n"),
                ("sys/fs/c g/inner/memory.limit_in_bytes", "300000000\n"),
            ]);
            memory_limit(root.path())
        };
        assert_eq!(seen("/docker/1f", "/docker/1f"), Some(600_000_000));
        assert_eq!(seen("/docker/1f/inner", "/docker/1f"), Some(300_000_000));
        assert_eq!(seen("/", "/"), Some(600_000_000));
        // The group is in another namespace, so its place is not visible.
        assert_eq!(seen("/../1f", "/"), Some(600_000_000));
    }

    #[test]
    fn a_system_that_says_nothing_has_no_limit() {
        assert_eq!(memory_limit(system(&[]).path()), None);
        let root = system(&[
            ("proc/self/cgroup", "x\n"),
            ("proc/self/mountinfo", "y\n\n"),
        ]);
        assert_eq!(memory_limit(root.path()), None);
    }
}
