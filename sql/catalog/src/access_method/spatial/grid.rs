//! [`Grid`]: the mapping between coordinates and the codes of a Z-order curve.

use alluvium_types::geometry::Extent;

use crate::terms::Term;

/// The maximum number of dimensions of a Z-order code: two corners on each axis.
pub(super) const MAX_DIMENSIONS: usize = 2 * Extent::MAX_AXES;

/// The number of bits for each coordinate, if the Z-order code has room for them.
const MAX_BITS: u32 = 40;

/// The base-2 logarithm of the ratio between the widths of successive grids. A value loses up to this many bits of
/// precision, and a search visits every grid in use.
const SCALE_STEP: i32 = 8;

/// The scale of the grid that reaches from -1 to 1.
const UNIT_SCALE: u8 = 8;

/// The scale of the widest grid. That grid reaches 2^256, so squared distances on it are finite.
const MAX_SCALE: u8 = 40;

/// The bit masks for interleaving coordinates into a Z-order code. For each number of dimensions and each step: runs of
/// `2^step` ones, with room for the other dimensions between them.
const RUNS: [[u128; 7]; MAX_DIMENSIONS + 1] = {
    let mut masks = [[0; 7]; MAX_DIMENSIONS + 1];
    let mut at = 0;
    while at < MAX_DIMENSIONS * 7 * 128 {
        let dimensions = at / (7 * 128) + 1;
        let step = at / 128 % 7;
        let bit = at % 128;
        if (bit >> step) % dimensions == 0 {
            masks[dimensions][step] |= 1 << bit;
        }
        at += 1;
    }
    masks
};

/// A square or cubic grid around the origin. A value lies on the narrowest one that holds it, so the precision follows the magnitude
/// of its coordinates, and is the same on all axes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Grid {
    pub axes: usize,
    /// Whether the grid's values have two corners. A code's dimensions are then the axes of the low corner, followed by
    /// the axes of the high corner.
    has_size: bool,
    scale: u8,
}

impl Grid {
    /// Returns the grid and the Z-order code of a bounding box. Returns `None` if no grid holds it.
    pub fn place(extent: &Extent) -> Option<(Self, u128)> {
        let magnitude = extent.low.iter().chain(&extent.high).fold(0.0, |most: f64, bound| most.max(bound.abs()));
        let scale = (0..=MAX_SCALE).find(|scale| magnitude < reach(*scale))?;
        let grid = Self { axes: extent.axes, has_size: extent.low != extent.high, scale };
        let corner = |dimension: usize| if dimension < grid.axes { &extent.low } else { &extent.high };
        Some((grid, grid.code(|dimension| grid.step_of(corner(dimension)[dimension % grid.axes]))))
    }

    /// Decodes the grid from the first two bytes of an index term. Returns `None` if they are invalid.
    pub fn named(kind: u8, scale: u8) -> Option<Self> {
        let axes = usize::from(kind / 2);
        ((1..=Extent::MAX_AXES).contains(&axes) && scale <= MAX_SCALE).then_some(Self {
            axes,
            has_size: kind % 2 == 1,
            scale,
        })
    }

    pub fn term(self, code: u128) -> Term {
        let unused_bytes = (u128::BITS - self.code_bits()) as usize / 8;
        [&[2 * self.axes as u8 + u8::from(self.has_size), self.scale], &code.to_be_bytes()[unused_bytes..]].concat()
    }

    pub fn dimensions(self) -> usize {
        self.axes << u8::from(self.has_size)
    }

    /// Returns the dimension that holds the high corner on an axis. The low corner's dimension equals the number of the
    /// axis.
    pub fn high_dimension(self, axis: usize) -> usize {
        self.dimensions() - self.axes + axis
    }

    fn bits(self) -> u32 {
        MAX_BITS.min(u128::BITS / self.dimensions() as u32)
    }

    pub fn code_bits(self) -> u32 {
        self.bits() * self.dimensions() as u32
    }

    /// Returns the number of the last grid step on an axis. The first is 0.
    pub fn last_step(self) -> i64 {
        (1 << self.bits()) - 1
    }

    /// Returns the width of a grid step. It is a power of two, so the conversions are exact.
    fn unit(self) -> f64 {
        reach(self.scale) / (1_u64 << (self.bits() - 1)) as f64
    }

    /// Returns the grid step that contains a coordinate. The result is out of range if the coordinate is outside the
    /// grid.
    pub fn step_of(self, coordinate: f64) -> i64 {
        ((coordinate / self.unit()).floor() as i64).saturating_add(1 << (self.bits() - 1))
    }

    /// Returns the coordinate at which a grid step begins.
    pub fn start_of(self, step: i64) -> f64 {
        (step - (1 << (self.bits() - 1))) as f64 * self.unit()
    }

    /// Returns the mask of the bits of a Z-order code that belong to a dimension.
    pub fn mask(self, dimension: usize) -> u128 {
        (RUNS[self.dimensions()][0] << dimension) & ones(self.code_bits())
    }

    /// Returns the Z-order code for the grid coordinates that `step_in` gives for each dimension. They must be within
    /// the grid.
    pub fn code(self, step_in: impl Fn(usize) -> i64) -> u128 {
        let dimensions = self.dimensions();
        let spread = |step: i64| {
            self.levels()
                .rev()
                .fold(step as u128, |bits, at| (bits | bits << ((dimensions - 1) << at)) & RUNS[dimensions][at])
        };
        (0..dimensions).fold(0, |code, dimension| code | spread(step_in(dimension)) << dimension)
    }

    /// Extracts the grid coordinate of one dimension from a Z-order code.
    pub fn step_in(self, code: u128, dimension: usize) -> i64 {
        let dimensions = self.dimensions();
        let own = (code & self.mask(dimension)) >> dimension;
        self.levels().fold(own, |bits, at| (bits | bits >> ((dimensions - 1) << at)) & RUNS[dimensions][at + 1]) as i64
    }

    /// Returns the rounds of halving that are needed to spread out the bits of a grid step.
    fn levels(self) -> std::ops::Range<usize> {
        0..self.bits().next_power_of_two().ilog2() as usize
    }
}

/// Returns the bound on the absolute value of the coordinates that grids of this scale can hold.
fn reach(scale: u8) -> f64 {
    const EXPONENT_BIAS: i32 = f64::MAX_EXP - 1;
    let exponent = SCALE_STEP * (i32::from(scale) - i32::from(UNIT_SCALE));
    f64::from_bits(((exponent + EXPONENT_BIAS) as u64) << (f64::MANTISSA_DIGITS - 1))
}

/// A number whose lowest bits are set.
pub(super) fn ones(bits: u32) -> u128 {
    u128::MAX.checked_shr(u128::BITS - bits).unwrap_or(0)
}
