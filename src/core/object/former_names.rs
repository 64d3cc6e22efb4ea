//! Names of public types in earlier releases, so that programs that use them still compile.

use super::{CollectionKind, Decimal, Expiry, VersionKind};

/// A former name.
#[deprecated(note = "it is called Decimal")]
pub type Amount = Decimal;

/// A former name.
#[deprecated(note = "it is called CollectionKind")]
pub type Kind = CollectionKind;

/// A former name.
#[deprecated(note = "it is called Expiry")]
pub type Lifetime = Expiry;

/// A former name.
#[deprecated(note = "it is called VersionKind")]
pub type Part = VersionKind;

impl super::Versions {
    /// What [`expiry_at`](Self::expiry_at) was called once.
    #[deprecated(note = "it is called expiry_at")]
    pub fn lifetime_at(&self, wall_ms: u64) -> Expiry {
        self.expiry_at(wall_ms)
    }
}
