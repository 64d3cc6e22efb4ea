//! `netdb generate`: the completions for shells and the manual pages.
//!
//! They are made from the definition of the command line, so they always match the program. Packages
//! run this when they are built, and whoever installs the program alone can run it by hand.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use clap_complete::{Shell, generate as completions};

use super::failure::Result;

/// The places below a directory for shared data where shells look for completions of a program.
const COMPLETIONS: [(Shell, &str, &str); 3] = [
    (Shell::Bash, "bash-completion/completions", "netdb"),
    (Shell::Zsh, "zsh/site-functions", "_netdb"),
    (Shell::Fish, "fish/vendor_completions.d", "netdb.fish"),
];

/// The place where `man` looks for pages about programs.
const PAGES: &str = "man/man1";

/// Writes all files below `dir`, and says where they are.
///
/// # Errors
/// A failure if a file cannot be written.
pub fn generate(mut definition: clap::Command, dir: &Path) -> Result<u8> {
    for (shell, place, name) in COMPLETIONS {
        write_in(&dir.join(place), |place| {
            completions(
                shell,
                &mut definition,
                "netdb",
                &mut File::create(place.join(name))?,
            );
            Ok(())
        })?;
    }
    write_in(&dir.join(PAGES), |place| {
        clap_mangen::generate_to(definition, place)
    })?;
    Ok(0)
}

/// Makes a directory, lets `write` fill it, and prints its path.
fn write_in(place: &Path, write: impl FnOnce(&Path) -> io::Result<()>) -> Result {
    let written = fs::create_dir_all(place).and_then(|()| write(place));
    let place = place.display();
    written.map_err(|error| broken!("cannot write to {place}: {error}"))?;
    say!("{place}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::args;

    #[test]
    fn every_shell_and_the_manual_know_the_settings() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(generate(args::definition(), dir.path()), Ok(0));
        let files = COMPLETIONS.map(|(_, place, name)| format!("{place}/{name}"));
        for file in files
            .iter()
            .map(String::as_str)
            .chain(["man/man1/netdb-start.1"])
        {
            let text = fs::read_to_string(dir.path().join(file)).unwrap();
            // Pages write a hyphen as `\-`.
            let text = text.replace('\\', "");
            assert!(text.contains("write-timeout"), "{file}");
        }
        assert!(dir.path().join("man/man1/netdb.1").exists());
    }

    #[test]
    fn a_place_that_cannot_be_written_is_named() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let failure = generate(args::definition(), file.path()).unwrap_err();
        let place = file.path().to_str().unwrap();
        assert!(failure.words.contains(place), "{failure:?}");
    }
}
