//! The terminal of the process.

use std::io::{self, IsTerminal, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::process::{Command, Stdio};

use super::say;

/// Whether a user can type to this process: standard input is a terminal, and this process may read
/// it. A background job (`netdb start &`) has a terminal too, but reading from it would stop the
/// process, and the other members would see a stopped node as failed.
pub fn is_typed_to() -> bool {
    io::stdin().is_terminal() && !is_background()
}

/// Whether the terminal of the prompt has closed: its window was closed, or the connection to the
/// machine has ended.
pub fn is_gone() -> bool {
    !io::stdin().is_terminal()
}

/// Whether standard output and standard error are the same terminal.
pub fn has_one_output() -> bool {
    let (output, errors) = (io::stdout(), io::stderr());
    let are_terminals = output.is_terminal() && errors.is_terminal();
    let device = |stream: BorrowedFd<'_>| rustix::fs::fstat(stream).map(|found| found.st_rdev);
    are_terminals && device(output.as_fd()) == device(errors.as_fd())
}

/// Whether the terminal controls this process while another process group is in its foreground.
pub fn is_background() -> bool {
    rustix::termios::tcgetpgrp(io::stdin()).is_ok_and(|group| group != rustix::process::getpgrp())
}

/// As much of a progress bar as fits into one line of standard error: a wrapped one cannot be erased.
pub fn fitted(line: &str) -> &str {
    let columns = rustix::termios::tcgetwinsize(io::stderr()).map_or(0, |size| size.ws_col);
    // Some terminals do not know their size.
    let room = usize::from(columns).checked_sub(1).unwrap_or(usize::MAX);
    line.split_at(line.floor_char_boundary(room)).0
}

/// Resets the terminal for the shell, if the prompt was ended from outside while a line was being
/// typed.
pub fn restore() {
    // A terminal stopped with Ctrl-S accepts no output, but the process must end.
    say::briefly(|| {
        let _ = Command::new("stty")
            .arg("sane")
            .stdin(Stdio::inherit())
            .stderr(Stdio::null())
            .status();
        /// Ends bracketed paste, which the prompt has enabled.
        const BRACKETED_PASTE_OFF: &str = "\x1b[?2004l";
        let _ = writeln!(io::stdout(), "{BRACKETED_PASTE_OFF}");
    });
}
