//! Progress: a bar on a terminal, otherwise a line from time to time.

use std::io::{self, IsTerminal, Write};
use std::time::{Duration, Instant};

use netdb::repl::bar;

use crate::cli::terminal::tty;

/// Time between two redraws of the bar.
const DRAW_INTERVAL: Duration = Duration::from_millis(100);

/// Time between two lines if the output is not a terminal: a log then shows that work continues.
const LINE_INTERVAL: Duration = Duration::from_secs(5);

/// Reports the progress on standard error.
pub struct ProgressBar {
    draws: bool,
    told: Instant,
    drawn: bool,
}

impl ProgressBar {
    /// No progress has been reported yet.
    pub fn new() -> Self {
        Self {
            draws: io::stderr().is_terminal(),
            told: Instant::now(),
            drawn: false,
        }
    }

    /// Reports that `done` of `whole` are complete; `so_far` has the numbers.
    pub fn tell(&mut self, what: &str, done: u64, whole: u64, so_far: &str) {
        let whole = whole.max(1);
        self.wait(&match self.draws {
            true => format!("{what} {}  {so_far}", bar(done, whole)),
            false => format!("{what}: {} %, {so_far}", done.min(whole) * 100 / whole),
        });
    }

    /// Reports that the program waits for `what`.
    pub fn wait(&mut self, what: &str) {
        let interval = match self.draws {
            true => DRAW_INTERVAL,
            false => LINE_INTERVAL,
        };
        if self.told.elapsed() < interval {
            return;
        }
        self.told = Instant::now();
        self.drawn = self.draws;
        // If standard error is closed, the progress is not needed.
        let _ = match self.draws {
            true => write!(io::stderr(), "\r{}\x1b[K", tty::fitted(what)),
            false => writeln!(io::stderr(), "netdb: {what}"),
        };
    }

    /// Removes the bar.
    pub fn clear(&mut self) {
        if std::mem::take(&mut self.drawn) {
            let _ = write!(io::stderr(), "\r\x1b[K");
        }
    }
}

impl Drop for ProgressBar {
    fn drop(&mut self) {
        self.clear();
    }
}
