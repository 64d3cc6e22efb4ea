//! Points on the earth, and the grid whose cells number them.
//!
//! A score is the number of a cell in the finest grid: the bits of its column and its row, alternating. So
//! the scores within a cell of a coarser grid are neighbours. Clients compare digits with those of
//! Redis, so the constants and the order of the arithmetic matter.

use std::ops::Range;

/// The radius of the ball that stands for the earth, in metres.
pub(super) const EARTH_RADIUS: f64 = 6_372_797.560_856;

const LONGITUDE_MAX: f64 = 180.0;

/// Where a square Mercator map ends.
const LATITUDE_MAX: f64 = 85.051_128_78;

/// How often the finest grid halves each axis: a double holds twice as many bits exactly.
pub(super) const DEPTH_MAX: u32 = 26;

/// A position in degrees.
#[derive(Clone, Copy, Debug)]
pub(super) struct GeoPoint {
    pub(super) longitude: f64,
    pub(super) latitude: f64,
}

impl GeoPoint {
    pub(super) fn is_on_grid(self) -> bool {
        self.longitude.abs() <= LONGITUDE_MAX && self.latitude.abs() <= LATITUDE_MAX
    }

    /// The middle of the cell with that number.
    pub(super) fn of_score(score: f64) -> Self {
        let number = if score < 0.0 {
            score as i64 as u64
        } else {
            score as u64
        };
        let cell = GeoCell {
            column: even_bits(number >> 1),
            row: even_bits(number),
            depth: DEPTH_MAX,
        };
        let middle = |span: Range<f64>, max: f64| span.start.midpoint(span.end).min(max);
        Self {
            longitude: middle(cell.longitudes(), LONGITUDE_MAX),
            latitude: middle(cell.latitudes(), LATITUDE_MAX),
        }
    }

    pub(super) fn score(self) -> f64 {
        self.cell(DEPTH_MAX).number() as f64
    }

    pub(super) fn cell(self, depth: u32) -> GeoCell {
        self.cell_within(LATITUDE_MAX, depth)
    }

    fn cell_within(self, latitude_max: f64, depth: u32) -> GeoCell {
        let index = |at: f64, max: f64| ((at + max) / (2.0 * max) * f64::from(1 << depth)) as u32;
        GeoCell {
            column: index(self.longitude, LONGITUDE_MAX),
            row: index(self.latitude, latitude_max),
            depth,
        }
    }

    /// The standard geohash, whose grid reaches the poles. No bits are left for its last letter.
    pub(super) fn geohash(self) -> Vec<u8> {
        const LETTERS: &[u8; 32] = b"0123456789bcdefghjkmnpqrstuvwxyz";
        let number = self.cell_within(90.0, DEPTH_MAX).number();
        let letter = |n: u32| LETTERS[(number >> (2 * DEPTH_MAX - 5 * n)) as usize % LETTERS.len()];
        (1..=10).map(letter).chain(*b"0").collect()
    }

    /// Metres along a great circle, by the haversine formula.
    pub(super) fn distance(self, other: Self) -> f64 {
        let (from, to) = (self.latitude.to_radians(), other.latitude.to_radians());
        let east = ((other.longitude.to_radians() - self.longitude.to_radians()) / 2.0).sin();
        if east == 0.0 {
            return EARTH_RADIUS * (to - from).abs();
        }
        let north = ((to - from) / 2.0).sin();
        let haversine = north * north + from.cos() * to.cos() * east * east;
        2.0 * EARTH_RADIUS * haversine.sqrt().min(1.0).asin()
    }
}

/// A cell of the grid that halves each axis `depth` times.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct GeoCell {
    column: u32,
    row: u32,
    depth: u32,
}

impl GeoCell {
    fn number(self) -> u64 {
        (spread(self.column) << 1) | spread(self.row)
    }

    /// The scores of all points in the cell.
    pub(super) fn scores(self) -> Range<f64> {
        let first = |number: u64| (number << (2 * (DEPTH_MAX - self.depth))) as f64;
        first(self.number())..first(self.number() + 1)
    }

    /// The cell that many cells away. The grid closes on itself along both axes.
    pub(super) fn beside(self, east: i32, north: i32) -> Self {
        let moved = |index: u32, by| match by {
            0 => index,
            _ => index.wrapping_add_signed(by) % (1 << self.depth),
        };
        Self {
            column: moved(self.column, east),
            row: moved(self.row, north),
            ..self
        }
    }

    pub(super) fn longitudes(self) -> Range<f64> {
        self.span(self.column, LONGITUDE_MAX)
    }

    pub(super) fn latitudes(self) -> Range<f64> {
        self.span(self.row, LATITUDE_MAX)
    }

    fn span(self, index: u32, max: f64) -> Range<f64> {
        let edge = |index: f64| index / f64::from(1 << self.depth) * (2.0 * max) - max;
        edge(index.into())..edge(f64::from(index) + 1.0)
    }
}

/// Moves bit `n` to bit `2 * n`.
fn spread(index: u32) -> u64 {
    (0..u32::BITS).fold(0, |all, n| all | (u64::from((index >> n) & 1) << (2 * n)))
}

/// The reverse of [`spread`].
fn even_bits(number: u64) -> u32 {
    (0..u32::BITS).fold(0, |all, n| all | (((number >> (2 * n)) as u32 & 1) << n))
}
