//! k-means: Lloyd's passes from a k-means++ start, top down if there are many centres.

use alluvium_base::error::Result;
use alluvium_base::supervision;

use super::{Centre, Random, kernels};

/// The maximum number of centres that are computed at once. More centres are computed in groups.
const MAX_FLAT: usize = 48;
/// The maximum number of passes in one k-means run.
const PASSES: usize = 6;
/// The maximum number of training points per centre in one k-means run.
const POINTS_PER_CENTRE: usize = 256;
/// The least ratio of squared lengths among points that count as lying on a sphere.
const SPHERE: f32 = 0.98;

/// Points of one width, one after another.
pub(crate) struct Points {
    width: usize,
    numbers: Vec<f32>,
}

impl Points {
    pub(crate) fn with_capacity(width: usize, count: usize) -> Self {
        Self { width, numbers: Vec::with_capacity(width * count) }
    }

    /// The points of some centres.
    pub(crate) fn of_centres(width: usize, centres: &[Centre]) -> Self {
        Self { width, numbers: centres.iter().flat_map(Centre::to_vec).collect() }
    }

    pub(crate) fn push(&mut self, point: &[f32]) {
        self.numbers.extend_from_slice(point);
    }

    pub(crate) fn len(&self) -> usize {
        self.numbers.len() / self.width
    }

    pub(crate) fn get(&self, at: usize) -> &[f32] {
        &self.numbers[at * self.width..][..self.width]
    }

    /// Returns the index and the squared distance of the point that is nearest to `point`.
    pub(crate) fn nearest(&self, point: &[f32]) -> (usize, f32) {
        kernels::nearest(point, &self.numbers)
    }

    /// Returns the mean of the points. There must be at least one point.
    pub(crate) fn mean(&self) -> Centre {
        let mut mean = vec![0.0; self.width];
        let count = self.len() as f32;
        self.numbers.chunks_exact(self.width).for_each(|point| add(&mut mean, point));
        mean.iter_mut().for_each(|number| *number /= count);
        let distances = self.numbers.chunks_exact(self.width).map(|point| kernels::distance(point, &mean) / count);
        if self.len() == 1 { Centre::rounded(&mean) } else { Centre::new(&mean, distances.sum()) }
    }
}

fn add(sum: &mut [f32], point: &[f32]) {
    sum.iter_mut().zip(point).for_each(|(sum, number)| *sum += number);
}

/// The sums from which one pass of k-means computes its new centres.
pub(crate) struct Means {
    sums: Points,
    counts: Vec<usize>,
    /// The sums of the points' squared distances from their old centres.
    distances: Vec<f64>,
    /// The least and greatest squared length of a point.
    squares: (f32, f32),
}

impl Means {
    pub(crate) fn new(width: usize, count: usize) -> Self {
        let sums = Points { width, numbers: vec![0.0; width * count] };
        Self { sums, counts: vec![0; count], distances: vec![0.0; count], squares: (f32::INFINITY, 0.0) }
    }

    /// Adds a point to its nearest centre, given with the squared distance.
    pub(crate) fn add(&mut self, point: &[f32], nearest: (usize, f32)) {
        let (centre, distance) = nearest;
        add(&mut self.sums.numbers[centre * point.len()..], point);
        self.counts[centre] += 1;
        self.distances[centre] += f64::from(distance);
        let square = kernels::dot(point, point);
        self.squares = (self.squares.0.min(square), self.squares.1.max(square));
    }

    /// Returns the new centres that have points, each with its squared radius. If the points lie on a sphere, the
    /// centres are projected onto it. The mean of a wide cell would otherwise lie deep inside the sphere and attract
    /// the points of its neighbours.
    fn each(&self) -> impl Iterator<Item = (Vec<f32>, f32)> {
        let (least, greatest) = self.squares;
        let usual = self.distances.iter().sum::<f64>() / self.counts.iter().sum::<usize>() as f64;
        self.counts.iter().enumerate().filter(|(_, count)| **count > 0).map(move |(at, count)| {
            let mut mean: Vec<f32> = self.sums.get(at).iter().map(|sum| sum / *count as f32).collect();
            let square = kernels::dot(&mean, &mean);
            if least > SPHERE * greatest && square > 1e-4 * greatest {
                // A length that no point has would move a centre away from points that differ little.
                let factor = (square.max(least) / square).sqrt();
                mean.iter_mut().for_each(|number| *number *= factor);
            }
            (mean, if *count > 1 { self.distances[at] / *count as f64 } else { usual } as f32)
        })
    }

    fn points(&self) -> Points {
        Points { width: self.sums.width, numbers: self.each().flat_map(|(mean, _)| mean).collect() }
    }

    pub(crate) fn centres(&self) -> Vec<Centre> {
        self.each().map(|(mean, radius)| Centre::new(&mean, radius)).collect()
    }
}

/// Computes about `count` centres, ordered so that nearby centres are adjacent. Returns fewer if there are fewer
/// distinct points. The result is empty only if there are no points.
pub(crate) fn cluster(points: &Points, count: usize, random: &mut Random) -> Result<Vec<Centre>> {
    let mut centres = Vec::new();
    divide(points, &(0..points.len()).collect::<Vec<_>>(), count.max(1), random, &mut centres)?;
    Ok(centres)
}

fn divide(points: &Points, members: &[usize], count: usize, random: &mut Random, out: &mut Vec<Centre>) -> Result<()> {
    supervision::descend()?;
    if members.is_empty() {
        return Ok(());
    }
    let flat = if count <= MAX_FLAT { count } else { count.isqrt().min(MAX_FLAT) };
    let means = lloyd(points, &random.sample(members, flat * POINTS_PER_CENTRE), flat, random)?;
    let centres = means.points();
    if flat == count || centres.len() == 1 {
        out.extend(means.centres());
        return Ok(());
    }
    let mut groups = vec![Vec::new(); centres.len()];
    for member in members {
        supervision::poll()?;
        groups[centres.nearest(points.get(*member)).0].push(*member);
    }
    for group in groups {
        let share = (group.len() * count + members.len() / 2) / members.len();
        divide(points, &group, share.clamp(1, count - 1), random, out)?;
    }
    Ok(())
}

fn lloyd(points: &Points, members: &[usize], count: usize, random: &mut Random) -> Result<Means> {
    let mut centres = seeds(points, members, count, random)?;
    let mut assigned = vec![usize::MAX; members.len()];
    let mut passes = 0;
    loop {
        let mut means = Means::new(points.width, centres.len());
        let mut has_moved = false;
        for (member, assigned) in members.iter().zip(&mut assigned) {
            supervision::poll()?;
            let nearest = centres.nearest(points.get(*member));
            has_moved |= std::mem::replace(assigned, nearest.0) != nearest.0;
            means.add(points.get(*member), nearest);
        }
        passes += 1;
        if passes == PASSES || !has_moved {
            return Ok(means);
        }
        centres = means.points();
    }
}

/// Chooses distinct points as the k-means++ seeds. Each is drawn in proportion to its squared distance from those
/// before it (Arthur and Vassilvitskii, 2007).
fn seeds(points: &Points, members: &[usize], count: usize, random: &mut Random) -> Result<Points> {
    let mut seeds = Points::with_capacity(points.width, count);
    let mut distances = vec![f64::INFINITY; members.len()];
    let mut next = Some(random.below(members.len()));
    while let Some(at) = next.filter(|_| seeds.len() < count) {
        supervision::poll()?;
        let seed = points.get(members[at]);
        seeds.push(seed);
        for (distance, member) in distances.iter_mut().zip(members) {
            *distance = distance.min(f64::from(kernels::distance(points.get(*member), seed)));
        }
        let mut rest = random.fraction() * distances.iter().sum::<f64>();
        next = distances.iter().position(|distance| {
            rest -= distance;
            rest < 0.0
        });
    }
    Ok(seeds)
}
