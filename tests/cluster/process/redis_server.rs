//! The program under the name of a Redis. `scripts/test-containers.sh` has the forms of compose files.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command};

use tempfile::TempDir;

use crate::support::ports::Ports;
use crate::support::{Connection, SOON, eventually, finish, netdb};

/// It is killed when it is dropped.
struct RedisServer(Child);

impl Drop for RedisServer {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// Words in capitals with `=` are variables.
fn command(volume: &Path, line: &str) -> Command {
    let (variables, words): (Vec<_>, _) = line
        .split_whitespace()
        .partition(|word| word.starts_with("REDIS_"));
    let mut command = netdb(words);
    command
        .arg0("redis-server")
        .current_dir(volume)
        .args(["--bind", "127.0.0.1"]);
    command.envs(variables.iter().filter_map(|one| one.split_once('=')));
    command
}

/// Starts a server, which must answer these commands with these parts. Returns it with its log.
#[track_caller]
fn answers(volume: &Path, line: &str, dialogue: &[(&str, &str)]) -> (RedisServer, String) {
    let (address, path) = (Ports::free().client, volume.join("log"));
    let (log, mut command) = (File::create(&path).unwrap(), command(volume, line));
    command
        .args(["--port", &address.port().to_string()])
        .stdout(log.try_clone().unwrap())
        .stderr(log);
    let server = RedisServer(command.spawn().unwrap());
    let log = eventually("it is ready", SOON, || {
        match fs::read_to_string(&path).unwrap() {
            log if log.contains("Ready to accept connections") => Ok(log),
            log => Err(log),
        }
    });
    let mut client = Connection::open(address).unwrap();
    for (asked, part) in dialogue {
        let reply = format!(
            "{:?}",
            client.call(&Vec::from_iter(asked.split(' '))).unwrap()
        );
        assert!(reply.contains(part), "{line}: {asked}: {reply}\n{log}");
    }
    (server, log)
}

#[test]
fn a_file_works_however_it_was_saved() {
    let plain = "requirepass secret\n# it's a cache\nmaxmemory 2mb\nhz 20\nrename-command KEYS \"\"\nunixsocket s\n";
    for text in [
        &format!("\u{feff}{}", plain.replace('\n', "\r\n")),
        &plain.replace("requirepass secret", "\tRequirePass  \"s\\x65cret\" "),
        "requirepass 'other'\ninclude *.inc",
    ] {
        let volume = TempDir::new().unwrap();
        fs::write(volume.path().join("redis.conf"), text).unwrap();
        fs::write(volume.path().join("all.inc"), plain).unwrap();
        let dialogue = [
            ("GET k", "NOAUTH"),
            ("AUTH secret", "OK"),
            ("CONFIG GET maxmemory", "2097152"),
            ("KEYS *", "unknown command"),
            ("EVAL return(redis.call('keys','*')) 0", "Error"),
            ("SET k v", "OK"),
        ];
        let (_server, log) = answers(volume.path(), "redis.conf", &dialogue);
        assert_eq!(log.matches("has no effect").count(), 1, "{log}");
        let (mut socket, mut said) = (
            UnixStream::connect(volume.path().join("s")).unwrap(),
            String::new(),
        );
        socket
            .write_all(b"GET k\r\nAUTH secret\r\nGET k\r\nQUIT\r\n")
            .unwrap();
        socket.read_to_string(&mut said).unwrap();
        assert!(
            said.starts_with("-NOAUTH") && said.ends_with("v\r\n+OK\r\n"),
            "{said}"
        );
    }
}

#[test]
fn what_cannot_be_done_is_refused_with_the_way_to_do_it() {
    let volume = TempDir::new().unwrap();
    fs::write(volume.path().join("circle.conf"), "include circle.conf").unwrap();
    let as_redis = |line| command(volume.path(), line);
    for (mut command, part) in [
        (as_redis("--replicaof 127.0.0.1 1"), "--seed"),
        (as_redis("REDIS_REPLICATION_MODE=slave"), "--seed"),
        (as_redis("--rename-command CONFIG hidden"), "rename-command"),
        (as_redis("--requirepas hidden"), "did you mean requirepass"),
        (as_redis("--tls-protocols TLSv1.1"), "TLSv1.2"),
        (as_redis("circle.conf"), "in a circle"),
        (
            netdb(["start", "--requirepass", "hidden"]),
            "--password-file",
        ),
        (netdb(["start", "--save", "60"]), "netdb backup"),
        (
            netdb(["start", "--memory", "redis.conf"]),
            "netdb redis-server",
        ),
    ] {
        let output = finish(command.arg("--check"), "");
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.code() == Some(2) && said.contains(part) && !said.contains("hidden"),
            "{command:?}: {said}"
        );
    }
}

#[test]
fn the_data_of_the_volume_is_imported_once() {
    let volume = TempDir::new().unwrap();
    let (volume, snapshot) = (
        volume.path(),
        b"REDIS0009\0\x01k\x03old\xff\0\0\0\0\0\0\0\0",
    );
    fs::write(volume.join("dump.rdb"), &snapshot[..14]).unwrap();
    let port = format!("--port {}", Ports::free().client.port());
    assert_eq!(
        finish(&mut command(volume, &port), "").status.code(),
        Some(1)
    );
    fs::write(volume.join("dump.rdb"), snapshot).unwrap();
    answers(
        volume,
        "--requirepass p",
        &[("AUTH p", "OK"), ("GETDEL k", "old")],
    );
    answers(
        volume,
        "--requirepass p",
        &[("AUTH p", "OK"), ("GET k", "Null")],
    );
    assert_eq!(fs::read(volume.join("dump.rdb")).unwrap(), snapshot);
}

#[test]
fn only_a_password_that_is_news_takes_effect() {
    let volume = TempDir::new().unwrap();
    let (volume, closed) = (volume.path(), ("GET k", "NOAUTH"));
    answers(volume, "", &[("SET k v", "OK")]);
    let record = volume.join("netdb/last-password");
    assert_eq!(fs::read_to_string(&record).unwrap(), "1 none\n");
    answers(volume, "REDIS_PASSWORD=one", &[closed, ("AUTH one", "OK")]);
    assert_eq!(
        fs::read_to_string(&record).unwrap(),
        "1 7692c3ad3540bb803c020b3aee66cd8887123234ea0c6e7143c0add73ff431ed\n"
    );
    answers(
        volume,
        "--requirepass two",
        &[
            ("AUTH one", "WRONGPASS"),
            ("AUTH two", "OK"),
            ("CONFIG SET requirepass three", "OK"),
        ],
    );
    for line in ["REDIS_PASSWORD=", "--requirepass two"] {
        answers(volume, line, &[closed, ("AUTH three", "OK")]);
    }
    fs::remove_file(record).unwrap();
    answers(
        volume,
        "--requirepass four",
        &[closed, ("AUTH three", "OK")],
    );
}

#[test]
fn only_the_edits_of_users_take_effect() {
    let volume = TempDir::new().unwrap();
    let start = |users: &str, dialogue: &[_]| {
        fs::write(volume.path().join("redis.conf"), users).unwrap();
        answers(volume.path(), "redis.conf", dialogue);
    };
    start(
        "user app on >leaked\nuser former on >p\nuser same on nopass",
        &[
            ("ACL SETUSER made on >p", "OK"),
            ("ACL SETUSER same off", "OK"),
        ],
    );
    start(
        "user same nopass on\nuser app on \">two\\twords\"",
        &[
            ("AUTH app leaked", "WRONGPASS"),
            ("AUTH former p", "WRONGPASS"),
            ("AUTH same p", "WRONGPASS"),
            ("AUTH app two\twords", "OK"),
        ],
    );
    let record = fs::read_to_string(volume.path().join("netdb/last-users")).unwrap();
    assert!(
        record.starts_with("1 user app on #")
            && record.ends_with("\nuser same on nopass resetchannels -@all\n"),
        "{record}"
    );
    start(
        "",
        &[("AUTH app two\twords", "WRONGPASS"), ("AUTH made p", "OK")],
    );
}
