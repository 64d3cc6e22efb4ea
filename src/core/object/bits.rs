//! Integers of any width at any bit of a value. Bit 0 is the highest bit of the first byte.

use serde::{Deserialize, Serialize};

/// Bytes that hold any field, wherever in a byte it begins.
const WINDOW_BYTES: usize = size_of::<u128>();

/// Neighbouring bits of a value that form an integer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BitField {
    /// The position of the field's highest bit.
    pub offset: u32,
    /// The number of bits in the field: from 1 to [`width_max`](Self::width_max).
    pub width: u8,
    /// Whether the field is in two's complement.
    pub is_signed: bool,
}

impl BitField {
    /// The widest field whose numbers all fit an `i64`.
    pub fn width_max(is_signed: bool) -> u8 {
        63 + u8::from(is_signed)
    }

    /// The width, clamped to the valid range, because a peer may have sent any number.
    fn bits(self) -> u32 {
        self.width.clamp(1, Self::width_max(self.is_signed)).into()
    }

    /// The length of the shortest value that has the field.
    pub fn reach(self) -> usize {
        self.first_byte() + (self.offset % 8 + self.bits()).div_ceil(8) as usize
    }

    /// The offset of the byte with the highest bit of the field.
    pub fn first_byte(self) -> usize {
        (self.offset / 8) as usize
    }

    /// The same field in the bytes from its [first one](Self::first_byte) on.
    #[must_use]
    pub fn in_first_byte(self) -> Self {
        let offset = self.offset % 8;
        Self { offset, ..self }
    }

    /// The bytes from the field's first one on, and how many of their bits lie behind the field.
    fn window(self, value: &[u8]) -> (u128, u32) {
        let mut window = [0; WINDOW_BYTES];
        for (to, from) in window.iter_mut().zip(value.iter().skip(self.first_byte())) {
            *to = *from;
        }
        let behind = u128::BITS - self.offset % 8 - self.bits();
        (u128::from_be_bytes(window), behind)
    }

    /// The number in the field. Bits beyond the end of the value are 0.
    pub fn read(self, value: &[u8]) -> i64 {
        let (window, behind) = self.window(value);
        self.wrapped((window >> behind) as i128)
    }

    /// Writes the lowest bits of a number, as far as the value reaches.
    pub fn write(self, value: &mut [u8], number: i64) {
        let (window, behind) = self.window(value);
        let mask = ((1 << self.bits()) - 1) << behind;
        let window = (window & !mask) | (((number as u128) << behind) & mask);
        let bytes = value.iter_mut().skip(self.first_byte());
        for (to, from) in bytes.zip(window.to_be_bytes()) {
            *to = from;
        }
    }

    /// The lowest bits of `number`, read as a signed or unsigned integer of this field's width.
    fn wrapped(self, number: i128) -> i64 {
        let unused = i128::BITS - self.bits();
        if self.is_signed {
            (number << unused >> unused) as i64
        } else {
            ((number as u128) << unused >> unused) as i64
        }
    }

    /// The value that the field stores for `number`; none if it does not fit and `overflow` is
    /// `Fail`.
    fn fitted(self, number: i128, overflow: BitOverflow) -> Option<i64> {
        let max = (1 << (self.bits() - u32::from(self.is_signed))) - 1;
        let min = if self.is_signed { -max - 1 } else { 0 };
        match overflow {
            BitOverflow::Fail if !(min..=max).contains(&number) => None,
            BitOverflow::Saturate => Some(self.wrapped(number.clamp(min, max))),
            BitOverflow::Wrap | BitOverflow::Fail => Some(self.wrapped(number)),
        }
    }
}

/// What becomes of a number that does not fit its field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BitOverflow {
    /// The number's lowest bits are written.
    Wrap,
    /// The nearest number that fits is written.
    Saturate,
    /// Nothing is written.
    Fail,
}

/// What is done to a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BitAction {
    /// The field is only read.
    Get,
    /// The field is set to this number.
    Set(i64, BitOverflow),
    /// This number is added to the field.
    Add(i64, BitOverflow),
}

/// One operation of `BITFIELD`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BitStep {
    /// The field to read or change.
    pub field: BitField,
    /// What is done to the field.
    pub action: BitAction,
}

impl BitStep {
    /// Whether the step may write.
    pub fn writes(&self) -> bool {
        self.action != BitAction::Get
    }

    /// The number that the step writes to a field that holds `found`; none if it writes nothing.
    pub fn written(&self, found: i64) -> Option<i64> {
        let (number, overflow) = match self.action {
            BitAction::Get => return None,
            BitAction::Set(number, overflow) if self.field.is_signed => (number.into(), overflow),
            // As in Redis, a negative number is too large for a field without a sign.
            BitAction::Set(number, overflow) => ((number as u64).into(), overflow),
            BitAction::Add(amount, overflow) => (i128::from(found) + i128::from(amount), overflow),
        };
        self.field.fitted(number, overflow)
    }
}
