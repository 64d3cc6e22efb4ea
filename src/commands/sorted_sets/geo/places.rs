//! Single places: adding them, and their positions and distances.

use bytes::Bytes;
use netdb_core::object::CollectionKind::SortedSet;
use netdb_core::object::Score;
use netdb_node::request::{CollectionRead, ScoreCondition};
use netdb_resp::{Protocol, Value};
use netdb_server::failure::Failure;
use netdb_server::spec::{Arg, Args, BatchContext, Keys, Pipelining, Spec};

use super::grid::GeoPoint;
use crate::elements::arguments::double;
use crate::elements::{names_many, several, short_if_undivided, values_of};
use crate::options::{NX_OR_XX, OptionReader, meaning};
use crate::refusal::bail;
use crate::report::array;
use crate::rows::{ADD, CommandResult, KEY, MEMBER, READ, UPDATE};
use crate::sorted_sets::members::{give_scores, plain_scores, sorted_set};

/// The defaults of commands on places.
pub(super) const BASE: Spec = Spec::family("geo").keys(Keys::FIRST).since("3.2.0");

pub(super) const LONGITUDE: Arg = Arg::new("longitude", "double");
pub(super) const LATITUDE: Arg = Arg::new("latitude", "double");
pub(super) const UNIT: Arg = Arg::choice("unit", &["M", "KM", "FT", "MI"]);

pub(crate) const COMMANDS: &[Spec] = &[
    BASE.command("geoadd", ADD)
        .args(&[
            KEY,
            NX_OR_XX,
            Arg::word("change", "CH").optional(),
            Arg::block("data", &[LONGITUDE, LATITUDE, MEMBER]).multiple(),
        ])
        .summary("Adds places to a sorted set, or moves them.")
        .access(&[UPDATE])
        .pipelined(geoadd_pipelining)
        .run_in_batch(geoadd),
    BASE.command("geodist", READ)
        .args(&[KEY, MEMBER, Arg::new("other", "string"), UNIT.optional()])
        .summary("Returns the distance between two places.")
        .run_in_batch(geodist),
    BASE.command("geohash", READ)
        .several_reads_if(names_many)
        .args(&[KEY, MEMBER.optional().multiple()])
        .summary("Returns the geohashes of places.")
        .run_in_batch(|context, args| each(context, args, geohash)),
    BASE.command("geopos", READ)
        .several_reads_if(names_many)
        .args(&[KEY, MEMBER.optional().multiple()])
        .summary("Returns the longitudes and latitudes of places.")
        .run_in_batch(|context, args| match context.release().session.protocol {
            Protocol::Resp2 => each(context, args, |value| position(value, Protocol::Resp2)),
            Protocol::Resp3 => each(context, args, |value| position(value, Protocol::Resp3)),
        }),
];

/// The position of a member that has this value.
pub(super) fn point_of(value: Option<Bytes>) -> Option<GeoPoint> {
    Some(GeoPoint::of_score(Score::of_value(&value?)?.get()))
}

pub(super) fn shown_point(point: GeoPoint, protocol: Protocol) -> Value {
    let shown = |degrees: f64| match protocol {
        Protocol::Resp2 => {
            let digits = format!("{degrees:.17}");
            Value::text(digits.trim_end_matches('0').trim_end_matches('.'))
        }
        Protocol::Resp3 => Value::Double(degrees),
    };
    array([shown(point.longitude), shown(point.latitude)])
}

pub(super) fn shown_distance(distance: f64) -> Value {
    let parts = (distance * 10_000.0).round_ties_even() as u64;
    Value::bulk(format!("{}.{:04}", parts / 10_000, parts % 10_000))
}

fn position(value: Option<Bytes>, protocol: Protocol) -> Value {
    point_of(value).map_or(Value::NULL_ARRAY, |point| shown_point(point, protocol))
}

fn geohash(value: Option<Bytes>) -> Value {
    point_of(value).map_or(Value::Null, |point| Value::bulk(point.geohash()))
}

/// Returns `shape` of the value of each member. Without members it still checks the key's type.
fn each(
    context: &BatchContext<'_, '_>,
    args: &mut Args,
    shape: fn(Option<Bytes>) -> Value,
) -> CommandResult {
    if args.len() > 2 {
        return several(context, args, SortedSet, shape);
    }
    context.shaped(sorted_set(args.take(1)).read(CollectionRead::Count), |_| {
        array([])
    })
}

/// The index of the first argument of `GEOADD` behind its options.
fn first_place(args: &Args) -> usize {
    let is_option = |at: &usize| ["nx", "xx", "ch"].iter().any(|word| args.is(*at, word));
    2 + (2..args.len()).take_while(is_option).count()
}

/// The primary decides a `GEOADD` with a condition.
fn geoadd_pipelining(args: &Args) -> Pipelining {
    let has = |word| (2..first_place(args)).any(|at| args.is(at, word));
    if has("nx") || has("xx") {
        short_if_undivided(args)
    } else {
        plain_scores(args, has("ch"))
    }
}

fn geoadd(context: &BatchContext<'_, '_>, args: &mut Args) -> CommandResult {
    let first = first_place(args);
    let has = |word| (2..first).any(|at| args.is(at, word));
    let only = ScoreCondition {
        absent: has("nx"),
        present: has("xx"),
        ..ScoreCondition::default()
    };
    let counts_changed = has("ch");
    let mut words = OptionReader::of(args, first);
    if words.left() == 0 || !words.left().is_multiple_of(3) || (only.absent && only.present) {
        return Err(Failure::SYNTAX);
    }
    let mut members = Vec::with_capacity(words.left() / 3);
    while words.left() > 0 {
        let score = Score::new(point(&mut words)?.score()).unwrap_or(Score::ZERO);
        members.push((words.take()?, score));
    }
    give_scores(context, args.take(1), members, only, counts_changed)
}

fn geodist(context: &BatchContext<'_, '_>, args: &mut Args) -> CommandResult {
    let unit = match args.from(4) {
        [] => 1.0,
        [word] => unit(word)?,
        _ => return Err(Failure::SYNTAX),
    };
    let elements = vec![args.take(2), args.take(3)];
    let read = sorted_set(args.take(1)).values(elements);
    context.shaped(read, move |reply| {
        let mut points = values_of(reply).into_iter().filter_map(point_of);
        match (points.next(), points.next()) {
            (Some(from), Some(to)) => shown_distance(from.distance(to) / unit),
            _ => Value::Null,
        }
    })
}

/// The units of length, in metres.
const UNIT_METRES: [(&str, f64); 4] = [
    ("m", 1.0),
    ("km", 1_000.0),
    ("ft", 0.3048),
    ("mi", 1_609.34),
];

/// The metres in a unit.
pub(super) fn unit(word: &[u8]) -> Result<f64, Failure> {
    let unknown = Failure::new("ERR unsupported unit provided. please use M, KM, FT, MI");
    meaning(word, UNIT_METRES).ok_or(unknown)
}

pub(super) fn number(words: &mut OptionReader<'_>, error: &'static str) -> Result<f64, Failure> {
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
    if !point.is_on_grid() {
        bail!("ERR invalid longitude,latitude pair {longitude:.6},{latitude:.6}");
    }
    Ok(point)
}
