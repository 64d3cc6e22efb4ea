//! The arguments of commands on places, with Redis's errors.

use bytes::Bytes;
use netdb_node::request::Side;
use netdb_server::failure::Failure;
use netdb_server::spec::Args;

use super::area::GeoArea;
use super::grid::GeoPoint;
use crate::elements::arguments::double;
use crate::options::{OptionReader, meaning};

/// The units of length, in metres.
const UNITS: [(&str, f64); 4] = [
    ("m", 1.0),
    ("km", 1_000.0),
    ("ft", 0.3048),
    ("mi", 1_609.34),
];

/// The metres in a unit.
pub(super) fn unit(word: &[u8]) -> Result<f64, Failure> {
    let unknown = Failure::new("ERR unsupported unit provided. please use M, KM, FT, MI");
    meaning(word, UNITS).ok_or(unknown)
}

fn number(words: &mut OptionReader<'_>, error: &'static str) -> Result<f64, Failure> {
    double(words.value()?).ok_or(Failure::new(error))
}

/// Reads a longitude and a latitude.
pub(super) fn point(words: &mut OptionReader<'_>) -> Result<GeoPoint, Failure> {
    let mut degrees = || number(words, "ERR value is not a valid float");
    let (longitude, latitude) = (degrees()?, degrees()?);
    let point = GeoPoint {
        longitude,
        latitude,
    };
    match point.is_on_grid() {
        true => Ok(point),
        false => Err(Failure::err(format!(
            "invalid longitude,latitude pair {longitude:.6},{latitude:.6}"
        ))),
    }
}

/// Reads a radius and its unit.
fn circle(words: &mut OptionReader<'_>) -> Result<(GeoArea, f64), Failure> {
    let radius = number(words, "ERR need numeric radius")?;
    if radius < 0.0 {
        return Err(Failure::new("ERR radius cannot be negative"));
    }
    let unit = unit(words.value()?)?;
    let radius = radius * unit;
    Ok((GeoArea::Circle { radius }, unit))
}

/// Reads a width, a height and their unit.
fn rectangle(words: &mut OptionReader<'_>) -> Result<(GeoArea, f64), Failure> {
    let width = number(words, "ERR need numeric width")?;
    let height = number(words, "ERR need numeric height")?;
    if width < 0.0 || height < 0.0 {
        return Err(Failure::new("ERR height or width cannot be negative"));
    }
    let unit = unit(words.value()?)?;
    let (width, height) = (width * unit, height * unit);
    Ok((GeoArea::Box { width, height }, unit))
}

/// Where a search begins.
pub(super) enum GeoCentre {
    Point(GeoPoint),
    Member(Bytes),
}

/// Which of the places in the area are wanted, and what becomes of them.
#[derive(Default)]
pub(super) struct GeoOptions {
    /// Sorted by distance, from the nearest or from the furthest.
    pub(super) from: Option<Side>,
    pub(super) count: Option<usize>,
    /// Whether the search ends as soon as it has `count` places.
    pub(super) takes_any: bool,
    pub(super) with_distance: bool,
    pub(super) with_score: bool,
    pub(super) with_point: bool,
    pub(super) target: Option<Bytes>,
    pub(super) stores_distance: bool,
}

impl GeoOptions {
    /// Whether the reply has more than names.
    pub(super) fn has_details(&self) -> bool {
        self.with_distance || self.with_score || self.with_point
    }

    /// Reads the current option, which all searches have.
    fn with(mut self, words: &mut OptionReader<'_>) -> Result<Self, Failure> {
        let switches = [
            ("any", &mut self.takes_any),
            ("withdist", &mut self.with_distance),
            ("withhash", &mut self.with_score),
            ("withcoord", &mut self.with_point),
        ];
        if let Some((_, is_on)) = switches.into_iter().find(|(word, _)| words.is(word)) {
            *is_on = true;
        } else if words.is("asc") {
            self.from = Some(Side::First);
        } else if words.is("desc") {
            self.from = Some(Side::Last);
        } else if words.is("count") {
            let count = usize::try_from(words.integer()?).ok().filter(|n| *n > 0);
            self.count = Some(count.ok_or(Failure::new("ERR COUNT must be > 0"))?);
        } else {
            return Err(Failure::SYNTAX);
        }
        Ok(self)
    }

    /// Checks the options against each other. `storing` is what errors call the wish to store.
    fn checked(mut self, storing: &str) -> Result<Self, Failure> {
        if self.target.is_some() && self.has_details() {
            return Err(Failure::err(format!(
                "{storing} is not compatible with WITHDIST, WITHHASH and WITHCOORD options"
            )));
        }
        if self.takes_any && self.count.is_none() {
            return Err(Failure::new("ERR the ANY argument requires COUNT argument"));
        }
        if !self.takes_any && self.count.is_some() {
            self.from.get_or_insert(Side::First);
        }
        Ok(self)
    }
}

/// A search for the places in an area.
pub(super) struct GeoQuery {
    pub(super) key: Bytes,
    pub(super) centre: GeoCentre,
    pub(super) area: GeoArea,
    /// The metres in the unit of the results.
    pub(super) unit: f64,
    pub(super) options: GeoOptions,
    /// The keyspace event if the result is stored.
    pub(super) event: &'static str,
}

impl GeoQuery {
    /// Reads `GEORADIUS` or one of its three kin.
    pub(super) fn of_radius(args: &mut Args) -> Result<Self, Failure> {
        let has_point = args.is(0, "georadius") || args.is(0, "georadius_ro");
        let may_store = args.is(0, "georadius") || args.is(0, "georadiusbymember");
        let (words, mut options) = (&mut OptionReader::of(args, 1), GeoOptions::default());
        let key = words.take()?;
        let centre = match has_point {
            true => GeoCentre::Point(point(words)?),
            false => GeoCentre::Member(words.take()?),
        };
        let (area, unit) = circle(words)?;
        while words.next() {
            if may_store && (words.is("store") || words.is("storedist")) {
                options.stores_distance = words.is("storedist");
                options.target = Some(words.take()?);
            } else {
                options = options.with(words)?;
            }
        }
        let options = options.checked("STORE option in GEORADIUS")?;
        Ok(Self {
            key,
            centre,
            area,
            unit,
            options,
            event: "georadiusstore",
        })
    }

    /// Reads `GEOSEARCH` or `GEOSEARCHSTORE`. A centre or an area may be given again in the same way.
    pub(super) fn of_search(args: &mut Args) -> Result<Self, Failure> {
        let stores = args.is(0, "geosearchstore");
        let (words, mut options) = (&mut OptionReader::of(args, 1), GeoOptions::default());
        if stores {
            options.target = Some(words.take()?);
        }
        let key = words.take()?;
        let (mut at_member, mut at_point, mut round, mut square) = (None, None, None, None);
        while words.next() {
            if words.is("frommember") && at_point.is_none() {
                at_member = Some(GeoCentre::Member(words.take()?));
            } else if words.is("fromlonlat") && words.left() >= 2 && at_member.is_none() {
                at_point = Some(GeoCentre::Point(point(words)?));
            } else if words.is("byradius") && words.left() >= 2 && square.is_none() {
                round = Some(circle(words)?);
            } else if words.is("bybox") && words.left() >= 3 && round.is_none() {
                square = Some(rectangle(words)?);
            } else if words.is("storedist") && stores {
                options.stores_distance = true;
            } else {
                options = options.with(words)?;
            }
        }
        let name = String::from_utf8_lossy(args.bytes(0));
        let lacks =
            |what| Failure::err(format!("exactly one of {what} can be specified for {name}"));
        let centre = at_member
            .or(at_point)
            .ok_or_else(|| lacks("FROMMEMBER or FROMLONLAT"))?;
        let (area, unit) = round
            .or(square)
            .ok_or_else(|| lacks("BYRADIUS and BYBOX"))?;
        let options = options.checked("GEOSEARCHSTORE")?;
        Ok(Self {
            key,
            centre,
            area,
            unit,
            options,
            event: "geosearchstore",
        })
    }
}
