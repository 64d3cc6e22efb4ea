//! Searches: the places within a circle or a box.

use std::ops::Bound;

use bytes::Bytes;
use netdb_core::object::Score;
use netdb_node::request::{Side, Stretch};
use netdb_resp::{Protocol, Value};
use netdb_server::failure::Failure;
use netdb_server::spec::args::stored_at;
use netdb_server::spec::{Arg, Args, Context, Keys, Spec, Worker};

use super::grid::GeoArea;
use super::grid::{GeoCell, GeoPoint};
use super::places::{
    BASE, LATITUDE, LONGITUDE, UNIT, number, point, point_of, shown_distance, shown_point, unit,
};
use crate::elements::arguments::ORDER;
use crate::elements::ordered::{Excerpt, sort_aside};
use crate::elements::{PAGE_ELEMENTS, values_of};
use crate::generic::copy::store_result;
use crate::options::OptionReader;
use crate::refusal::bail;
use crate::report::array_of;
use crate::rows::{
    ADD, CommandResult, DESTINATION, KEY, MEMBER, OVERWRITE, READ, READ_VALUE, REQUIRED_COUNT,
};
use crate::sorted_sets::members::sorted_set;

/// Memory that the distance, score and position of a place take in a reply.
const DETAILS_BYTES: usize = 256;

const RADIUS: Arg = Arg::new("radius", "double");
const CENTRES: &[Arg] = &[
    MEMBER.token("FROMMEMBER"),
    Arg::block("fromlonlat", &[LONGITUDE, LATITUDE]).token("FROMLONLAT"),
];
const FROM: Arg = Arg::one_of("from", CENTRES);
const SIDES: &[Arg] = &[
    Arg::new("width", "double"),
    Arg::new("height", "double"),
    UNIT,
];
const AREAS: &[Arg] = &[
    Arg::block("circle", &[RADIUS, UNIT]).token("BYRADIUS"),
    Arg::block("box", SIDES).token("BYBOX"),
];
const BY: Arg = Arg::one_of("by", AREAS);
const COUNT_AND_ANY: &[Arg] = &[REQUIRED_COUNT.token("COUNT"), Arg::switch("ANY")];
const COUNT: Arg = Arg::block("count-block", COUNT_AND_ANY).optional();
const WITH: Arg = Arg::choice("with", &["WITHCOORD", "WITHDIST", "WITHHASH"])
    .optional()
    .multiple();
const STORES: &[Arg] = &[KEY.token("STORE"), KEY.token("STOREDIST")];
const STORE: Arg = Arg::one_of("store", STORES).optional();
const STORE_DISTANCE: Arg = Arg::switch("STOREDIST");

const SEARCH: Spec = BASE
    .since("6.2.0")
    .run(|context, args| search(context, GeoQuery::of_search(args)?));
const IN_RADIUS: Spec = BASE.run(|context, args| search(context, GeoQuery::of_radius(args)?));
const IN_RADIUS_OR_STORE: Spec = IN_RADIUS
    .keys(Keys::FIRST_AND_STORED)
    .access(&[READ_VALUE, OVERWRITE])
    .several_reads_if(|_| true)
    .atomic_if(|args: &Args| stored_at(args.all()).is_some());

pub(crate) const COMMANDS: &[Spec] = &[
    IN_RADIUS_OR_STORE
        .command("georadius", ADD)
        .args(&[
            KEY, LONGITUDE, LATITUDE, RADIUS, UNIT, WITH, COUNT, ORDER, STORE,
        ])
        .summary("Returns or stores the places around a point."),
    IN_RADIUS
        .command("georadius_ro", READ)
        .args(&[KEY, LONGITUDE, LATITUDE, RADIUS, UNIT, WITH, COUNT, ORDER])
        .since("3.2.10")
        .summary("Returns the places around a point."),
    IN_RADIUS_OR_STORE
        .command("georadiusbymember", ADD)
        .args(&[KEY, MEMBER, RADIUS, UNIT, WITH, COUNT, ORDER, STORE])
        .summary("Returns or stores the places around one of them."),
    IN_RADIUS
        .command("georadiusbymember_ro", READ)
        .args(&[KEY, MEMBER, RADIUS, UNIT, WITH, COUNT, ORDER])
        .since("3.2.10")
        .summary("Returns the places around one of them."),
    SEARCH
        .command("geosearch", READ)
        .args(&[KEY, FROM, BY, ORDER, COUNT, WITH])
        .summary("Returns the places within a circle or a box."),
    SEARCH
        .command("geosearchstore", ADD)
        .args(&[DESTINATION, KEY, FROM, BY, ORDER, COUNT, STORE_DISTANCE])
        .summary("Replaces a key by the places of another within a circle or a box.")
        .keys(Keys::FIRST_TWO)
        .access(&[OVERWRITE, READ_VALUE])
        .atomic(),
];

/// A place in the area.
struct GeoMatch {
    member: Bytes,
    score: Score,
    /// In the unit of the query.
    distance: f64,
}

impl GeoMatch {
    fn bytes(&self, options: &GeoOptions) -> usize {
        self.member.len() + usize::from(options.has_details()) * DETAILS_BYTES
    }

    fn shown(self, options: &GeoOptions, protocol: Protocol) -> Value {
        let (member, score) = (Value::Bulk(self.member), self.score.get());
        if !options.has_details() {
            return member;
        }
        let point = || shown_point(GeoPoint::of_score(score), protocol);
        let mut parts = vec![member];
        parts.extend(options.with_distance.then(|| shown_distance(self.distance)));
        parts.extend(options.with_score.then_some(Value::Integer(score as i64)));
        parts.extend(options.with_point.then(point));
        Value::Array(parts)
    }

    fn stored(self, options: &GeoOptions) -> (Bytes, Bytes) {
        let distance = Score::new(self.distance).filter(|_| options.stores_distance);
        (self.member, distance.unwrap_or(self.score).to_value())
    }
}

fn search(context: &Context<'_>, query: GeoQuery) -> CommandResult {
    let protocol = context.session.protocol;
    context.begin(|worker| async move {
        let (found, options) = (find(&worker, &query).await?.into_iter(), &query.options);
        let Some(target) = options.target.clone() else {
            return Ok(array_of(found, |place| place.shown(options, protocol)));
        };
        let members = found.map(|place| place.stored(options)).collect();
        store_result(&worker, sorted_set(target), members, query.event).await
    })
}

/// The centre of a search; none if it is a member of a key that does not exist.
async fn centre(worker: &Worker, query: &GeoQuery) -> Result<Option<GeoPoint>, Failure> {
    let elements = match &query.centre {
        GeoCentre::Point(point) => return Ok(Some(*point)),
        GeoCentre::Member(member) => vec![member.clone()],
    };
    let set = sorted_set(query.key.clone());
    let read = set.clone().values(elements);
    let point = point_of(values_of(worker.run_part(read).await?).pop().flatten());
    if point.is_none() && set.length(worker).await? > 0 {
        bail!("ERR could not decode requested zset member");
    }
    Ok(point)
}

/// The wanted places in their order. With a count, at most twice as many are in memory.
async fn find(worker: &Worker, query: &GeoQuery) -> Result<Vec<GeoMatch>, Failure> {
    let (mut found, memory) = (Vec::new(), worker.memory());
    let Some(centre) = centre(worker, query).await? else {
        return Ok(found);
    };
    let options = &query.options;
    let count = options.count.unwrap_or(usize::MAX);
    'cells: for cell in query.area.cells(centre) {
        let mut pages = CellPages::of(cell);
        while let Some(page) = pages.next(worker, &query.key).await? {
            for (member, score) in page {
                let point = GeoPoint::of_score(score.get());
                let Some(metres) = query.area.distance(centre, point) else {
                    continue;
                };
                let place = GeoMatch {
                    member,
                    score,
                    distance: metres / query.unit,
                };
                memory.take(place.bytes(options))?;
                found.push(place);
                if options.takes_any && found.len() == count {
                    break 'cells;
                }
                if found.len() / 2 == count {
                    keep_best(&mut found, options);
                    memory.resize(0)?;
                    for place in &found {
                        memory.take(place.bytes(options))?;
                    }
                }
            }
        }
    }
    keep_best(&mut found, options);
    Ok(found)
}

fn keep_best(found: &mut Vec<GeoMatch>, options: &GeoOptions) {
    match options.from {
        Some(Side::First) => sort_aside(found, |a, b| a.distance.total_cmp(&b.distance)),
        Some(Side::Last) => sort_aside(found, |a, b| b.distance.total_cmp(&a.distance)),
        None => {}
    }
    found.truncate(options.count.unwrap_or(usize::MAX));
}

/// The places in a cell, page by page. A page begins at a score, not at a rank, so places that come
/// and go elsewhere in the cell do not shift it.
struct CellPages {
    /// The scores that are left, if any.
    rest: Option<(Score, Score)>,
    /// How many members with the first of these scores have been read.
    skip: u64,
}

impl CellPages {
    fn of(cell: GeoCell) -> Self {
        let scores = cell.scores();
        let rest = Score::new(scores.start).zip(Score::new(scores.end));
        Self { rest, skip: 0 }
    }

    /// The next page of places. Other clients are served between two pages.
    async fn next(
        &mut self,
        worker: &Worker,
        key: &Bytes,
    ) -> Result<Option<Vec<(Bytes, Score)>>, Failure> {
        let Some((from, end)) = self.rest.take() else {
            return Ok(None);
        };
        let excerpt = Excerpt {
            skip: self.skip,
            count: PAGE_ELEMENTS as u64,
            ..Excerpt::of(Stretch::Scores(Bound::Included(from), Bound::Excluded(end)))
        };
        let kept = worker.memory().bytes();
        let page = sorted_set(key.clone()).excerpt(worker, excerpt).await?;
        // Only the places that match stay in memory.
        worker.memory().resize(kept)?;
        let scored = |(member, value): (_, Bytes)| Some((member, Score::of_value(&value)?));
        let page: Vec<_> = page.into_iter().filter_map(scored).collect();
        if let Some(&(_, last)) = page.get(PAGE_ELEMENTS - 1) {
            let equal = page.iter().filter(|(_, score)| *score == last).count();
            self.skip = equal as u64 + if last == from { self.skip } else { 0 };
            self.rest = Some((last, end));
            tokio::task::yield_now().await;
        }
        Ok(Some(page))
    }
}

/// Reads a radius and its unit.
fn circle(words: &mut OptionReader<'_>) -> Result<(GeoArea, f64), Failure> {
    let radius = number(words, "ERR need numeric radius")?;
    if radius < 0.0 {
        bail!("ERR radius cannot be negative");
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
        bail!("ERR height or width cannot be negative");
    }
    let unit = unit(words.value()?)?;
    let (width, height) = (width * unit, height * unit);
    Ok((GeoArea::Box { width, height }, unit))
}

/// Where a search begins.
enum GeoCentre {
    Point(GeoPoint),
    Member(Bytes),
}

/// Which of the places in the area are wanted, and what becomes of them.
#[derive(Default)]
struct GeoOptions {
    /// Sorted by distance, from the nearest or from the furthest.
    from: Option<Side>,
    count: Option<usize>,
    /// Whether the search ends as soon as it has `count` places.
    takes_any: bool,
    with_distance: bool,
    with_score: bool,
    with_point: bool,
    target: Option<Bytes>,
    stores_distance: bool,
}

impl GeoOptions {
    /// Whether the reply has more than names.
    fn has_details(&self) -> bool {
        self.with_distance || self.with_score || self.with_point
    }

    /// Reads the current option, which all searches have.
    fn with(mut self, words: &mut OptionReader<'_>) -> Result<Self, Failure> {
        match words.name() {
            b"any" => self.takes_any = true,
            b"withdist" => self.with_distance = true,
            b"withhash" => self.with_score = true,
            b"withcoord" => self.with_point = true,
            b"asc" => self.from = Some(Side::First),
            b"desc" => self.from = Some(Side::Last),
            b"count" => {
                let count = usize::try_from(words.integer()?).ok().filter(|n| *n > 0);
                self.count = Some(count.ok_or("ERR COUNT must be > 0")?);
            }
            _ => return Err(Failure::SYNTAX),
        }
        Ok(self)
    }

    /// Checks the options against each other. `storing` names the storing option or command in an
    /// error.
    fn checked(mut self, storing: &str) -> Result<Self, Failure> {
        if self.target.is_some() && self.has_details() {
            bail!("ERR {storing} is not compatible with WITHDIST, WITHHASH and WITHCOORD options");
        }
        if self.takes_any && self.count.is_none() {
            bail!("ERR the ANY argument requires COUNT argument");
        }
        if !self.takes_any && self.count.is_some() {
            self.from.get_or_insert(Side::First);
        }
        Ok(self)
    }
}

/// A search for the places in an area.
struct GeoQuery {
    key: Bytes,
    centre: GeoCentre,
    area: GeoArea,
    /// The metres in the unit of the results.
    unit: f64,
    options: GeoOptions,
    /// The keyspace event if the result is stored.
    event: &'static str,
}

impl GeoQuery {
    /// Reads `GEORADIUS`, `GEORADIUSBYMEMBER`, or the `_RO` form of either.
    fn of_radius(args: &mut Args) -> Result<Self, Failure> {
        let has_point = args.is(0, "georadius") || args.is(0, "georadius_ro");
        let may_store = args.is(0, "georadius") || args.is(0, "georadiusbymember");
        let (words, mut options) = (&mut OptionReader::of(args, 1), GeoOptions::default());
        let key = words.take()?;
        let centre = if has_point {
            GeoCentre::Point(point(words)?)
        } else {
            GeoCentre::Member(words.take()?)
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
    fn of_search(args: &mut Args) -> Result<Self, Failure> {
        let stores = args.is(0, "geosearchstore");
        let (words, mut options) = (&mut OptionReader::of(args, 1), GeoOptions::default());
        if stores {
            options.target = Some(words.take()?);
        }
        let key = words.take()?;
        let (mut at_member, mut at_point, mut round, mut square) = (None, None, None, None);
        while words.next() {
            match words.name() {
                b"frommember" if at_point.is_none() => {
                    at_member = Some(GeoCentre::Member(words.take()?))
                }
                b"fromlonlat" if words.left() >= 2 && at_member.is_none() => {
                    at_point = Some(GeoCentre::Point(point(words)?))
                }
                b"byradius" if words.left() >= 2 && square.is_none() => {
                    round = Some(circle(words)?)
                }
                b"bybox" if words.left() >= 3 && round.is_none() => {
                    square = Some(rectangle(words)?)
                }
                b"storedist" if stores => options.stores_distance = true,
                _ => options = options.with(words)?,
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
