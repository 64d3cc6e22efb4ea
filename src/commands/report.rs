//! Reports as replies. The type of a field chooses its form in RESP, so a report only lists its fields.

use std::net::{IpAddr, SocketAddr};

use bytes::Bytes;
use netdb_core::clock::NodeId;
use netdb_resp::Value;

/// What can be a field of a report, or a whole report.
pub(crate) trait ToValue {
    fn to_value(&self) -> Value;
}

/// Fields with their values, for a report that is put together from several lists.
pub(crate) fn fields<const N: usize>(
    named: [(&'static str, &dyn ToValue); N],
) -> [(&'static str, Value); N] {
    named.map(|(name, field)| (name, field.to_value()))
}

/// A map of these fields.
pub(crate) fn record<const N: usize>(named: [(&'static str, &dyn ToValue); N]) -> Value {
    Value::map(fields(named))
}

/// An array of these fields, which clients know by their places.
pub(crate) fn tuple(fields: &[&dyn ToValue]) -> Value {
    array_of(fields, |field| field.to_value())
}

/// An array of these items.
pub(crate) fn array(items: impl IntoIterator<Item = Value>) -> Value {
    Value::Array(items.into_iter().collect())
}

/// An array with what `show` makes of each item.
pub(crate) fn array_of<T>(
    items: impl IntoIterator<Item = T>,
    show: impl FnMut(T) -> Value,
) -> Value {
    array(items.into_iter().map(show))
}

/// A set with what `show` makes of each item.
pub(crate) fn set_of<T>(items: impl IntoIterator<Item = T>, show: impl FnMut(T) -> Value) -> Value {
    Value::Set(items.into_iter().map(show).collect())
}

/// A map with the key and the value that `show` makes of each item.
pub(crate) fn map_of<T>(
    items: impl IntoIterator<Item = T>,
    show: impl FnMut(T) -> (Value, Value),
) -> Value {
    Value::Map(items.into_iter().map(show).collect())
}

/// Gives each of the types the form that `$form` makes.
macro_rules! form {
    ($form:expr => $($kind:ty),+) => {$(
        impl ToValue for $kind {
            fn to_value(&self) -> Value {
                $form(self.to_owned())
            }
        }
    )+};
}

// `u8` has no form, or a `Vec<u8>` would become an array of numbers unnoticed.
form!(Value::number => u16, u32, u64, u128, usize, i32, i64);
form!(Value::text => NodeId, IpAddr, SocketAddr, &str);
form!(Value::bulk => String, Bytes);
form!(Value::Boolean => bool);
form!(Value::Double => f64);
form!(Value::from => Value);

/// What is unknown or does not apply is null.
impl<T: ToValue> ToValue for Option<T> {
    fn to_value(&self) -> Value {
        self.as_ref().map_or(Value::Null, T::to_value)
    }
}

impl<T: ToValue> ToValue for Vec<T> {
    fn to_value(&self) -> Value {
        array_of(self, T::to_value)
    }
}

/// Like [`fields`], for fields of a struct that clients see under the same names.
macro_rules! fields_of {
    ($of:ident: $($field:ident),+) => {
        $crate::report::fields([$((stringify!($field), &$of.$field)),+])
    };
}
pub(crate) use fields_of;

/// Gives a struct the form of a map of the listed fields.
macro_rules! record_of {
    ($kind:ty: $($field:ident),+) => {
        impl $crate::report::ToValue for $kind {
            fn to_value(&self) -> netdb_resp::Value {
                netdb_resp::Value::map($crate::report::fields_of!(self: $($field),+))
            }
        }
    };
}
pub(crate) use record_of;
