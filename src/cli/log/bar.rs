//! The progress bar of a node that starts, joins or leaves. It goes the way of the log, so that the two
//! never share a line and a stopped terminal never stops the node.

use std::io::{self, IsTerminal};
use std::pin::pin;
use std::time::{Duration, Instant};

use netdb::repl::{bar, bytes};
use netdb::runtime::Handle;
use tokio::time::timeout;

use super::Log;
use super::output::LogOutput;
use crate::cli::terminal::{say, tty};

/// Time before the first bar and between two: a quick start shows none.
const DRAW_INTERVAL: Duration = Duration::from_millis(250);

/// The terminal on which bars are drawn, if there is one.
pub struct Bar(Option<Log>);

impl Bar {
    /// A bar on standard error. `log` is the node's log, if that goes there too.
    pub fn new(log: Option<&Log>) -> Self {
        let own = || LogOutput::stderr().and_then(Log::start).ok();
        Self(match io::stderr().is_terminal() {
            true => log.cloned().or_else(own),
            false => None,
        })
    }

    /// Shows what the node does until `work` is done; without a node, that it opens its data.
    pub async fn during<T>(&self, node: Option<&Handle>, work: impl Future<Output = T>) -> T {
        let Some(terminal) = &self.0 else {
            return work.await;
        };
        let (began, mut work, _erased) = (Instant::now(), pin!(work), Erased(terminal));
        loop {
            if let Ok(done) = timeout(DRAW_INTERVAL, &mut work).await {
                return done;
            }
            if !tty::is_background() {
                let what = node.map_or_else(|| "opening the data".to_owned(), doing);
                let line = format!("{what}, {} s", began.elapsed().as_secs());
                terminal.draw(tty::fitted(&line));
            }
        }
    }
}

/// Erases the bar when it is dropped, before anything else is printed.
struct Erased<'a>(&'a Log);

impl Drop for Erased<'_> {
    fn drop(&mut self) {
        self.0.append(b"");
        self.0.flush(say::READER_WAIT);
    }
}

fn doing(node: &Handle) -> String {
    let seen = node.rebalance();
    let partitions = |done, left| {
        format!(
            "{}  {done} of {} partitions",
            bar(done, done + left),
            done + left
        )
    };
    match (seen.phase, seen.own) {
        ("leaving", own) => format!("leaving {}", partitions(own.given_up, own.to_give_up)),
        (_, own) if own.to_fetch > 0 => format!(
            "joining {}, {}",
            partitions(own.fetched, own.to_fetch),
            bytes(own.bytes)
        ),
        ("none", _) => "looking for the other members".to_owned(),
        _ => "catching up with the other members".to_owned(),
    }
}
