//! Access to replies as named values, in both versions of the protocol.

use netdb_resp::Value;

use super::layout::Rows;
use super::text;

/// The fields of a map, which RESP2 sends as an array of alternating names and values.
#[derive(Clone, Debug, PartialEq)]
pub struct Fields(pub Vec<(String, Value)>);

impl Fields {
    /// Reads a map; `None` if the value is not a map.
    pub fn of(value: &Value) -> Option<Self> {
        value
            .clone()
            .into_pairs()?
            .into_iter()
            .map(|(name, value)| Some((scalar(&name)?, value)))
            .collect::<Option<_>>()
            .map(Self)
    }

    /// Reads a list of maps; `None` if an item is not a map.
    pub fn list(value: &Value) -> Option<Vec<Self>> {
        items(value)?.iter().map(Self::of).collect()
    }

    /// The value of a field.
    pub fn get(&self, name: &str) -> Option<&Value> {
        let (_, value) = self.0.iter().find(|(known, _)| known == name)?;
        Some(value)
    }

    /// A field as text.
    pub fn text(&self, name: &str) -> Option<String> {
        scalar(self.get(name)?)
    }

    /// A field as a cell of a table.
    pub fn cell(&self, name: &str) -> String {
        self.text(name)
            .filter(|text| !text.is_empty())
            .map_or("-".to_owned(), |text| text::line(&text))
    }

    /// A field as an integer.
    pub fn number(&self, name: &str) -> Option<u64> {
        self.text(name)?.parse().ok()
    }

    /// Whether a field is true, in either version of the protocol.
    pub fn is(&self, name: &str) -> bool {
        matches!(self.text(name).as_deref(), Some("1" | "true"))
    }

    /// The maps in a list field; `None` if an item is not a map.
    pub fn maps(&self, name: &str) -> Option<Vec<Self>> {
        Self::list(self.get(name)?)
    }
}

/// A table with one row for each map and one column for each of these fields, below their names in
/// capitals. The node that replied has "(me)" after its name.
pub fn table(maps: &[Fields], fields: &[&str]) -> Rows {
    let heading = |field: &&str| field.to_uppercase().replace('_', " ");
    let row = |map: &Fields| {
        let cells = fields.iter().map(|field| {
            if *field == "name" && map.is("me") {
                format!("{} (me)", map.cell(field))
            } else {
                map.cell(field)
            }
        });
        cells.collect()
    };
    let heading = fields.iter().map(heading).collect();
    std::iter::once(heading)
        .chain(maps.iter().map(row))
        .collect()
}

/// The values of a list.
pub fn items(value: &Value) -> Option<&[Value]> {
    match value {
        Value::Array(items) | Value::Set(items) => Some(items),
        _ => None,
    }
}

/// A single value as text.
pub fn scalar(value: &Value) -> Option<String> {
    match value {
        Value::Simple(text) => Some(text.clone()),
        Value::Bulk(bytes) => Some(String::from_utf8_lossy(bytes).into_owned()),
        Value::Integer(number) => Some(number.to_string()),
        Value::Boolean(yes) => Some(yes.to_string()),
        Value::Double(number) => Some(number.to_string()),
        _ => None,
    }
}
