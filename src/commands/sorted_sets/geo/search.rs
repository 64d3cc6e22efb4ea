//! Searches: the places within a circle or a box.

use std::ops::Bound;

use bytes::Bytes;
use netdb_core::object::Score;
use netdb_node::request::{CollectionRead, Side, Stretch};
use netdb_resp::{Protocol, Value};
use netdb_server::failure::Failure;
use netdb_server::spec::args::stored_at;
use netdb_server::spec::{Arg, Args, Context, Keys, Outcome, Spec, Worker};

use super::grid::{GeoCell, GeoPoint};
use super::places::{BASE, LATITUDE, LONGITUDE, UNIT, point_of, shown_distance, shown_point};
use super::query::{GeoCentre, GeoOptions, GeoQuery};
use crate::elements::arguments::ORDER;
use crate::elements::ordered::{Excerpt, sort_aside};
use crate::elements::{PAGE_ELEMENTS, values_of};
use crate::generic::copy::store_result;
use crate::rows::{ADD, DESTINATION, KEY, MEMBER, OVERWRITE, READ, READ_VALUE};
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
const COUNT_AND_ANY: &[Arg] = &[
    Arg::new("count", "integer").token("COUNT"),
    Arg::switch("ANY"),
];
const COUNT: Arg = Arg::block("count-block", COUNT_AND_ANY).optional();
const WITH: Arg = Arg::choice("with", &["WITHCOORD", "WITHDIST", "WITHHASH"])
    .optional()
    .multiple();
const STORES: &[Arg] = &[KEY.token("STORE"), KEY.token("STOREDIST")];
const STORE: Arg = Arg::one_of("store", STORES).optional();
const STORE_DISTANCE: Arg = Arg::switch("STOREDIST");

const SEARCH: Spec = BASE
    .since("6.2.0")
    .run(|context, args| Ok(search(context, GeoQuery::of_search(args)?)));
const IN_RADIUS: Spec = BASE.run(|context, args| Ok(search(context, GeoQuery::of_radius(args)?)));
const IN_RADIUS_OR_STORE: Spec = IN_RADIUS
    .keys(Keys::FIRST_AND_STORED)
    .access(&[READ_VALUE, OVERWRITE])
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

fn search(context: &Context<'_>, query: GeoQuery) -> Outcome {
    let (worker, protocol) = (context.worker(), context.session.protocol);
    Outcome::begin(async move {
        let (found, options) = (find(&worker, &query).await?.into_iter(), &query.options);
        let Some(target) = options.target.clone() else {
            let shown = found.map(|place| place.shown(options, protocol));
            return Ok(Value::Array(shown.collect()));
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
    let read = set.clone().read(CollectionRead::Values { elements });
    let point = point_of(values_of(worker.run_part(read).await?).pop().flatten());
    if point.is_none() && set.length(worker).await? > 0 {
        return Err(Failure::new("ERR could not decode requested zset member"));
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
                    found
                        .iter()
                        .try_for_each(|place| memory.take(place.bytes(options)))?;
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

    /// Other clients are served between two pages.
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
