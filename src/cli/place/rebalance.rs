//! `netdb rebalance`: progress of the last change of members.

use std::collections::VecDeque;
use std::io::{self, IsTerminal};
use std::time::{Duration, Instant};

use netdb_config::Endpoint;
use netdb_repl::{Rebalancing, wall_ms};

use crate::cli::args::Watching;
use crate::cli::failure::Result;
use crate::cli::remote::{self, say};
use crate::cli::transfer::steps::Steps;

/// Pause between two status requests: members report their progress once per second.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// Number of status requests over which the speed is measured.
const LOOKS: usize = 10;

/// Shows the progress once, or until all partitions are moved.
///
/// # Errors
/// If the node cannot be reached, now or later.
pub fn rebalance(node: &Endpoint, how: Watching) -> Result<u8> {
    remote::runtime()?.block_on(async {
        let mut steps = Steps::connect(node).await?;
        match how {
            Watching::Status => say(&look(&mut steps).await?.report(wall_ms())).map(|()| 0),
            Watching::Watch => watch(&mut steps).await,
        }
    })
}

/// Requests the progress from the node.
pub async fn look(steps: &mut Steps) -> Result<Rebalancing> {
    let reply = steps.call(&["REBALANCE"]).await?;
    Rebalancing::of(&reply).ok_or_else(|| {
        broken!("the node's answer was not understood; is it a netdb of this version?")
    })
}

async fn watch(steps: &mut Steps) -> Result<u8> {
    let is_terminal = io::stdout().is_terminal();
    let mut speed = Speed::default();
    let mut lines = 0;
    loop {
        let seen = look(steps).await?;
        speed.note(Instant::now(), seen.bytes);
        let text = if is_terminal || seen.is_settled {
            seen.report(wall_ms())
        } else {
            seen.bar(speed.bytes_per_s())
        };
        let is_read = remote::print(over(lines, &text))?;
        if seen.is_settled || !is_read {
            return Ok(0);
        }
        if is_terminal {
            lines = text.lines().count();
        }
        tokio::time::sleep(LOOK_INTERVAL).await;
    }
}

/// `text`, preceded by the codes that delete the `lines` above. ECMA-48: CPL and ED.
fn over(lines: usize, text: &str) -> String {
    match lines {
        0 => format!("{text}\n"),
        lines => format!("\x1b[{lines}F\x1b[J{text}\n"),
    }
}

/// The transfer speed over the last status requests.
#[derive(Default)]
struct Speed(VecDeque<(Instant, u64)>);

impl Speed {
    fn note(&mut self, now: Instant, bytes: u64) {
        // If a member restarts or is away, its bytes are missing in the sum.
        if self.0.back().is_some_and(|(_, before)| *before > bytes) {
            self.0.clear();
        }
        self.0.push_back((now, bytes));
        if self.0.len() > LOOKS {
            self.0.pop_front();
        }
    }

    /// `None` until there are two measurements.
    fn bytes_per_s(&self) -> Option<u64> {
        let ((then, before), (now, bytes)) = (self.0.front()?, self.0.back()?);
        let seconds = now.duration_since(*then).as_secs_f64();
        (seconds > 0.0).then(|| (bytes.saturating_sub(*before) as f64 / seconds) as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn speed_is_that_of_the_last_looks() {
        let mut speed = Speed::default();
        let start = Instant::now();
        let at = |secs| start + Duration::from_secs(secs);
        speed.note(start, 5_000);
        assert_eq!(speed.bytes_per_s(), None);
        speed.note(at(2), 9_000);
        assert_eq!(speed.bytes_per_s(), Some(2_000));
        for second in 3..13 {
            speed.note(at(second), 9_000);
        }
        assert_eq!(speed.bytes_per_s(), Some(0));
        speed.note(at(13), 0);
        assert_eq!(speed.bytes_per_s(), None, "the sum begins anew");
    }

    #[test]
    fn text_takes_the_place_of_what_was_there() {
        assert_eq!(over(0, "a\nb"), "a\nb\n");
        assert_eq!(over(2, "c"), "\x1b[2F\x1b[Jc\n");
    }
}
