//! A look at commands that are still to be decoded.

use super::number::split_length;

/// Reads arrays of bulk strings without copying them, as far as they are whole and of the usual form.
/// It checks less than the decoder, so what it finds is only a guess.
#[derive(Debug)]
pub struct Peek<'a>(pub &'a [u8]);

impl<'a> Peek<'a> {
    /// Begins the next command, and returns its number of arguments.
    pub fn command(&mut self) -> Option<usize> {
        self.header(b'*')
    }

    /// The next argument.
    pub fn argument(&mut self) -> Option<&'a [u8]> {
        let length = self.header(b'$')?;
        let (argument, rest) = self.0.split_at_checked(length)?;
        self.0 = rest.strip_prefix(b"\r\n")?;
        Some(argument)
    }

    fn header(&mut self, kind: u8) -> Option<usize> {
        let (length, rest) = split_length(self.0.strip_prefix(&[kind])?)?;
        self.0 = rest;
        Some(length as usize)
    }
}
