//! Errors and panics of the database, as [`EngineError`].
//!
//! `lsm-tree` trusts lengths and invariants in some of its files, so it may panic when it opens or
//! reads a damaged file. [`guarded`] turns such a panic into an error, and does not print it as a
//! bug of this program. Use it only before the node runs, or on a separate database: the caller
//! must drop its handles of the database after an error.

use std::any::Any;
use std::cell::Cell;
use std::error::Error;
use std::io;
use std::panic::{self, AssertUnwindSafe};
use std::sync::Once;

use netdb_store::engine::EngineError;
use rustix::io::Errno;

/// Whether this process or the whole system had no file descriptor left. That says nothing about
/// the disk.
pub fn is_out_of_descriptors(error: &EngineError) -> bool {
    matches!(error, EngineError::Io { source, .. } if is_shortage(source))
}

/// Whether an error of the operating system says that no file descriptor is left.
pub fn is_shortage(error: &io::Error) -> bool {
    matches!(
        Errno::from_io_error(error),
        Some(Errno::MFILE | Errno::NFILE)
    )
}

/// An error of the tables as an error of the engine.
pub(super) fn table_error(error: lsm_tree::Error) -> EngineError {
    let mut cause: Option<&dyn Error> = Some(&error);
    while let Some(error) = cause {
        let source = error.downcast_ref::<io::Error>();
        // A missing file, or a position after the end of a file, is damage to the data and no
        // failure of the system.
        let of_damage = |e: &&io::Error| {
            matches!(
                e.kind(),
                io::ErrorKind::NotFound | io::ErrorKind::InvalidInput
            )
        };
        let source = source.filter(|source| !of_damage(source));
        if let Some(code) = source.and_then(io::Error::raw_os_error) {
            return EngineError::Io {
                what: "database".to_owned(),
                source: io::Error::from_raw_os_error(code),
            };
        }
        cause = error.source();
    }
    EngineError::Database(error.to_string())
}

thread_local! {
    static IS_GUARDED: Cell<bool> = const { Cell::new(false) };
}

/// Calls `work`, and returns a panic as an error.
pub(super) fn guarded<T>(work: impl FnOnce() -> Result<T, EngineError>) -> Result<T, EngineError> {
    silence();
    let outer = IS_GUARDED.replace(true);
    let done = panic::catch_unwind(AssertUnwindSafe(work));
    IS_GUARDED.set(outer);
    done.unwrap_or_else(|panic| Err(EngineError::Database(words(panic.as_ref()))))
}

/// Hides the messages of guarded panics, and of no others.
fn silence() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let before = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if !IS_GUARDED.get() {
                before(info);
            }
        }));
    });
}

fn words(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    let text = text.or_else(|| panic.downcast_ref::<String>().cloned());
    let text = text.unwrap_or_else(|| "for no reason given".to_owned());
    format!("gave up on a damaged file: {text}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shortage_of_descriptors_is_told_from_other_errors() {
        for (errno, is_shortage) in [
            (Errno::MFILE, true),
            (Errno::NFILE, true),
            (Errno::IO, false),
            (Errno::NOSPC, false),
        ] {
            let error = table_error(lsm_tree::Error::Io(errno.into()));
            assert_eq!(is_out_of_descriptors(&error), is_shortage, "{error}");
        }
        assert!(!is_out_of_descriptors(&EngineError::Failed));
    }

    #[test]
    fn a_panic_is_an_error_with_its_words() {
        let error = guarded::<()>(|| panic!("length of {}", 7)).unwrap_err();
        assert!(error.to_string().contains("length of 7"), "{error}");
        assert!(guarded(|| Ok(1)).is_ok());
    }
}
