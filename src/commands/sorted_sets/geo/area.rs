//! The area of a search: which points are in it, and which cells must be read to find them.

use std::iter::successors;

use super::grid::{DEPTH_MAX, EARTH_RADIUS, GeoCell, GeoPoint};

/// Half the equator on a Mercator map, in metres.
const HALF_EQUATOR: f64 = 20_037_726.37;

/// Beyond each of these latitudes cells are so narrow that the next coarser grid is needed.
const NARROWING: [f64; 2] = [66.0, 80.0];

/// A cell and its neighbours as steps to the east and north, in the order of Redis's unsorted replies.
const AROUND: [(i32, i32); 9] = [
    (0, 0),
    (0, 1),
    (0, -1),
    (1, 0),
    (-1, 0),
    (1, 1),
    (-1, 1),
    (1, -1),
    (-1, -1),
];

/// An area around a centre, in metres.
#[derive(Clone, Copy, Debug)]
pub(super) enum GeoArea {
    Circle { radius: f64 },
    Box { width: f64, height: f64 },
}

impl GeoArea {
    /// The distance of a point from the centre, if it is in the area.
    pub(super) fn distance(self, centre: GeoPoint, point: GeoPoint) -> Option<f64> {
        match self {
            Self::Circle { radius } => Some(centre.distance(point)).filter(|far| *far <= radius),
            Self::Box { width, height } => {
                let corner = GeoPoint {
                    latitude: point.latitude,
                    ..centre
                };
                let is_in = corner.distance(centre) <= height / 2.0
                    && point.distance(corner) <= width / 2.0;
                is_in.then(|| centre.distance(point))
            }
        }
    }

    /// At most nine cells that cover the area.
    pub(super) fn cells(self, centre: GeoPoint) -> Vec<GeoCell> {
        let (across, along, furthest) = match self {
            Self::Circle { radius } => (radius, radius, radius),
            Self::Box { width, height } => (width / 2.0, height / 2.0, width.hypot(height) / 2.0),
        };
        let along = (along / EARTH_RADIUS).to_degrees();
        // A degree of longitude is shortest at the edge that is nearest to a pole.
        let shortening = (centre.latitude.abs() + along).to_radians().cos();
        let across = (across / EARTH_RADIUS / shortening).to_degrees();
        // Whether a cell reaches beyond the area in one of these directions.
        let passes = |cell: GeoCell, (east, north): (i32, i32)| {
            (east > 0 && cell.longitudes().end > centre.longitude + across)
                || (east < 0 && cell.longitudes().start < centre.longitude - across)
                || (north > 0 && cell.latitudes().end > centre.latitude + along)
                || (north < 0 && cell.latitudes().start < centre.latitude - along)
        };
        let mut depth = depth_for(furthest, centre.latitude);
        let mut sides = AROUND
            .into_iter()
            .filter(|(east, north)| east.abs() + north.abs() == 1);
        if depth > 1 && !sides.all(|way| passes(centre.cell(depth).beside(way.0, way.1), way)) {
            depth -= 1;
        }
        let (middle, mut cells) = (centre.cell(depth), Vec::new());
        for way in AROUND {
            let cell = middle.beside(way.0, way.1);
            if (depth == 1 || !passes(middle, way)) && !cells.contains(&cell) {
                cells.push(cell);
            }
        }
        cells
    }
}

/// The depth of the grid whose cells are a few times as wide as `metres` at that latitude.
fn depth_for(metres: f64, latitude: f64) -> u32 {
    let doubled = successors(Some(metres), |metres| Some(metres * 2.0));
    let coarser = 1 + NARROWING.iter().filter(|at| latitude.abs() > **at).count();
    let depths = (1..=DEPTH_MAX).zip(doubled.skip(coarser));
    let fitting = depths.take_while(|(_, metres)| *metres < HALF_EQUATOR);
    fitting.last().map_or(1, |(depth, _)| depth)
}
