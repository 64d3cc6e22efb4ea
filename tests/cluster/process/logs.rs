//! A node's log may go to a closed pipe, to a pipe that nobody reads, or to a full disk. The node
//! works as a member all the same, and ends when it is told to.

use std::fs;
use std::io::{PipeReader, PipeWriter, Write, pipe};

use crate::support::{Cluster, SOON, eventually};

/// Capacity of a pipe on Linux: this much can be written without a reader.
const PIPE_BYTES: usize = 64 * 1024;

fn full_pipe() -> (PipeReader, PipeWriter) {
    let (reader, mut writer) = pipe().unwrap();
    writer.write_all(&vec![b'\n'; PIPE_BYTES]).unwrap();
    (reader, writer)
}

#[test]
#[cfg(target_os = "linux")]
fn a_node_whose_log_cannot_be_written_stays_a_member() {
    let mut cluster = Cluster::start(1);
    let (reader, closed) = pipe().unwrap();
    let (_never_read, full) = full_pipe();
    for stderr in [closed.into(), full.into()] {
        let mut node = cluster.prepare();
        node.more.extend(["--log".into(), "debug".into()]);
        node.launch_logging_to(stderr);
        node.await_ready();
        cluster.nodes.push(node);
    }
    cluster.add_with(&["--log-file", "/dev/full"]);
    drop(reader);

    // Each node logs that the guest joins and that it leaves.
    let mut guest = cluster.prepare();
    guest.seeds = vec![cluster.nodes[1].seed()];
    guest.start_first();
    for node in &cluster.nodes {
        node.await_alive(&["n1", "n2", "n3", "n4", "n5"]);
    }
    assert!(guest.stop().success());
    for node in &cluster.nodes {
        node.await_states("n1 alive, n2 alive, n3 alive, n4 alive, n5 stopped");
        node.put(&node.name, "written");
    }
    for node in &mut cluster.nodes {
        assert!(node.stop().success(), "{}", node.name);
    }
}

#[test]
fn a_log_file_that_was_moved_away_is_made_again_at_sighup() {
    let mut cluster = Cluster::new();
    let file = cluster.directory().join("netdb.log");
    let moved = cluster.directory().join("netdb.log.1");
    cluster.add_with(&["--log-file", file.to_str().unwrap()]);
    let read = |path| fs::read_to_string(path).unwrap_or_default();
    let says = |path, words: &str| {
        eventually(words, SOON, || {
            let said = read(path);
            said.contains(words).then_some(()).ok_or(said)
        });
    };
    says(&file, "ready");
    fs::rename(&file, &moved).unwrap();
    cluster.nodes[0].signal("HUP");
    says(&file, "reopened the log file");

    assert!(cluster.nodes[0].stop().success());
    says(&file, "stopped");
    assert!(!read(&moved).contains("stopped"));
    assert_eq!(cluster.nodes[0].log(), "", "on standard error");
}

#[test]
fn a_log_file_that_cannot_be_opened_is_refused() {
    let mut cluster = Cluster::new();
    let mut node = cluster.prepare();
    let directory = cluster.directory().to_str().unwrap();
    node.more = vec!["--log-file".to_owned(), directory.to_owned()];
    let said = node.start_or_refusal().expect("a refusal");
    assert!(
        said.contains("log file") && said.contains(directory),
        "{said}"
    );
}

#[test]
fn a_terminal_shows_the_progress_of_a_join_between_whole_lines_of_the_log() {
    let mut cluster = Cluster::start(1);
    for n in 0..30 {
        cluster.nodes[0].put(&n.to_string(), &"x".repeat(100_000));
    }
    let terminal = rustix_openpty::openpty(None, None).unwrap();
    let mut node = cluster.prepare();
    node.more.extend(["--sync-rate", "1MB"].map(String::from));
    node.launch_logging_to(terminal.user.into());
    let reader = std::thread::spawn(move || {
        let mut shown = Vec::new();
        // Reading fails when the node has closed its side.
        let _ = std::io::copy(&mut std::fs::File::from(terminal.controller), &mut shown);
        String::from_utf8(shown).unwrap()
    });
    node.await_ready();
    node.stop();
    let shown = reader.join().unwrap();
    assert!(shown.contains("joining ["), "{shown}");
    for line in shown.lines() {
        let left = line.rsplit("\r\x1b[K").next().unwrap();
        assert!(!left.contains("joining ["), "{left}");
    }
}
