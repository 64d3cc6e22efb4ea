//! Lines from a pipe: no prompt and no echo; results and errors go to different outputs.

use std::io::{self, BufRead, Read, Write};

use super::paste;
use crate::OutcomeKind;
use crate::parser::parse_line;
use crate::session::{Node, ReplSession};

/// Longest input line: the largest value with every byte escaped.
pub const LINE_BYTES_MAX: usize = 272 * 1024 * 1024;

/// Runs the lines of `input` until its end, `quit`, or a failed connection to the node. Returns
/// [`OutcomeKind::Unreachable`] or [`OutcomeKind::Done`]. Failed commands do not end the run.
///
/// # Errors
/// Those of reading and writing.
pub fn run_piped<N: Node>(
    runtime: &tokio::runtime::Handle,
    session: &mut ReplSession<N>,
    mut input: impl BufRead,
    mut output: impl Write,
    mut errors: impl Write,
) -> io::Result<OutcomeKind> {
    let (mut line, mut done) = (Vec::new(), 0);
    loop {
        if done >= line.len() {
            done = 0;
            if !read_line(&mut input, &mut line)? {
                break;
            }
        }
        if line.strip_suffix(b"\n").unwrap_or(&line).len() > LINE_BYTES_MAX {
            writeln!(
                errors,
                "Not understood: a line is longer than {LINE_BYTES_MAX} bytes."
            )?;
            line.clear();
            continue;
        }
        // A carriage return ends a command, except within a line that ends with a line feed alone.
        let rest = &line[done..];
        let typed = match rest.strip_suffix(b"\n") {
            Some(whole) if !whole.ends_with(b"\r") => whole,
            _ => &rest[..paste::end(rest)],
        };
        done += typed.len() + 1;
        let Some(command) = parse_line(typed).transpose() else {
            continue;
        };
        let outcome = runtime.block_on(session.answer(command));
        if let Some(note) = session.take_note() {
            writeln!(errors, "{note}")?;
        }
        if outcome.kind.is_error() {
            writeln!(errors, "{}", outcome.text)?;
        } else {
            writeln!(output, "{}", outcome.text)?;
            output.flush()?;
        }
        match outcome.kind {
            OutcomeKind::Quit => break,
            OutcomeKind::Unreachable => return Ok(OutcomeKind::Unreachable),
            _ => {}
        }
    }
    Ok(OutcomeKind::Done)
}

/// Reads one line with its line feed. Of a too long line it returns more than [`LINE_BYTES_MAX`] bytes
/// and skips the rest. Returns `false` at the end of the input.
fn read_line(input: &mut impl BufRead, line: &mut Vec<u8>) -> io::Result<bool> {
    line.clear();
    let limit = LINE_BYTES_MAX as u64 + 1;
    if input.take(limit).read_until(b'\n', line)? == 0 {
        return Ok(false);
    }
    if line.last() != Some(&b'\n') && line.len() > LINE_BYTES_MAX {
        input.skip_until(b'\n')?;
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fake::Fake;
    use crate::{CallError, SHOWN_BYTES_MAX};

    fn piped(fake: Fake, input: &[u8]) -> (OutcomeKind, String, String) {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .build()
            .unwrap();
        let mut session = ReplSession::new(fake, SHOWN_BYTES_MAX);
        let (mut output, mut errors) = (Vec::new(), Vec::new());
        let kind = run_piped(
            runtime.handle(),
            &mut session,
            input,
            &mut output,
            &mut errors,
        );
        let text = |bytes| String::from_utf8(bytes).unwrap();
        (kind.unwrap(), text(output), text(errors))
    }

    #[test]
    fn answers_and_errors_go_apart_and_failures_do_not_end_it() {
        let (kind, output, errors) = piped(
            Fake::default(),
            b"put a 1\r\n\nfoo\nget a\nget b\nput\n# get a\nget a",
        );
        assert_eq!(kind, OutcomeKind::Done);
        assert_eq!(
            output,
            "Value stored.\nValue: 1\nKey not found.\nValue: 1\n"
        );
        assert!(
            errors.starts_with("Unknown command: foo.")
                && errors.ends_with("Usage: put KEY VALUE...\n")
        );
    }

    #[test]
    fn a_carriage_return_ends_a_line_outside_of_quotes() {
        let (_, output, _) = piped(Fake::default(), b"# it's old\rput a '1\r2'\r\rget a\r");
        assert_eq!(output, "Value stored.\nValue: \"1\\r2\"\n");
    }

    #[test]
    fn a_carriage_return_is_a_blank_where_a_line_feed_alone_ends_the_line() {
        let (_, output, _) = piped(Fake::default(), b"put a 1\r2\nget a\rget a\r\n");
        assert_eq!(output, "Value stored.\nValue: 1 2\nValue: 1 2\n");
    }

    #[test]
    fn quit_ends_it() {
        let (kind, output, _) = piped(Fake::default(), b"quit\nput a 1\n");
        assert_eq!((kind, output.as_str()), (OutcomeKind::Done, "Goodbye!\n"));
    }

    #[test]
    fn a_node_that_is_gone_ends_it() {
        let fake = Fake::default();
        fake.0.lock().unwrap().refusals = vec![CallError::Failed("gone".to_owned())];
        let (kind, output, errors) = piped(fake, b"put a 1\nget a\n");
        assert_eq!(
            (kind, output.as_str(), errors.as_str()),
            (OutcomeKind::Unreachable, "", "Error: gone\n")
        );
    }

    #[test]
    fn a_line_that_is_too_long_is_skipped() {
        let mut input = vec![b'x'; LINE_BYTES_MAX + 10];
        input.extend_from_slice(b"\nput a 1\n");
        let (_, output, errors) = piped(Fake::default(), &input);
        assert_eq!(output, "Value stored.\n");
        assert!(errors.starts_with("Not understood: a line is longer than"));
    }

    #[test]
    fn bytes_that_are_no_text_pass() {
        let (_, output, _) = piped(Fake::default(), b"put a \xff\xfe\nget a\n");
        assert_eq!(output, "Value stored.\nValue: \"\\xff\\xfe\"\n");
    }
}
