//! Lets tests forge what the product only reads.

use netdb_core::clock::Clock;

use super::Rows;

impl Rows {
    pub(crate) fn clock_mut(&mut self) -> &mut Clock {
        &mut self.clock
    }

    #[cfg(test)]
    pub(crate) fn options_mut(&mut self) -> &mut crate::Options {
        &mut self.options
    }
}
