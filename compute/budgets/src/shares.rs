//! The division of cores by weight: weighted max-min fairness.

/// The demand of a branch or a group.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Claim {
    pub weight: u32,
    /// The cores that it wants. The number may be infinite.
    pub cores: f64,
}

/// Returns for each claim the cores that it would get if it wanted all of them, while the others want what they claim.
pub(crate) fn divide(cores: f64, claims: &[Claim]) -> Vec<f64> {
    // A weight of zero would give a share that is not a number, and no comparison would ever slow its group.
    assert!(claims.iter().all(|claim| claim.weight > 0), "a claim has no weight: {claims:?}");
    let weight = |at: usize| f64::from(claims[at].weight);
    let mut busy: Vec<usize> = (0..claims.len()).filter(|at| claims[*at].cores > 0.0).collect();
    busy.sort_by(|a, b| (claims[*a].cores / weight(*a)).total_cmp(&(claims[*b].cores / weight(*b))));
    let busy_weight: f64 = busy.iter().copied().map(weight).sum();
    let share = |own: usize| {
        let mut cores_left = cores;
        let mut weight_left = if claims[own].cores > 0.0 { busy_weight } else { busy_weight + weight(own) };
        for other in busy.iter().copied().filter(|other| *other != own) {
            // The claims are sorted by demand for each unit of weight. So this one and all later ones want more than their share.
            if claims[other].cores > cores_left * weight(other) / weight_left {
                break;
            }
            // This claim is met in full, and the others divide what it leaves.
            cores_left -= claims[other].cores;
            weight_left -= weight(other);
        }
        cores_left * (weight(own) / weight_left)
    };
    (0..claims.len()).map(share).collect()
}
