//! Shrinks a failing schedule by removing sessions, steps and definitions while a difference of the same kind remains.

use crate::comparison::{Ending, Servers};
use crate::difference::Difference;
use crate::schedule::{SESSION_NAMES, Schedule};
use crate::schema::Layout;
use crate::server::ServerError;

/// One part of a schedule.
#[derive(Clone, Copy)]
enum Part {
    Session(usize),
    Step(usize),
    Definition(usize),
    Children,
    /// A layout other than the ordinary one.
    Layout,
}

/// The parts that a schedule may do without. The removal of one does not change the positions of those that follow it here.
fn parts(schedule: &Schedule, round: usize) -> Vec<Part> {
    if round == 0 {
        return (0..SESSION_NAMES.len()).map(Part::Session).collect();
    }
    let steps = (0..schedule.steps.len()).rev().map(Part::Step);
    let definitions = (0..schedule.definitions.len()).rev().map(Part::Definition);
    steps.chain([Part::Children, Part::Layout]).chain(definitions).collect()
}

/// The schedule without a part, or `None` if that is not a smaller schedule which can be set up.
fn without(schedule: &Schedule, part: Part) -> Option<Schedule> {
    let mut smaller = schedule.clone();
    match part {
        Part::Session(session) => smaller.steps.retain(|step| step.session != session),
        Part::Step(index) => drop(smaller.steps.remove(index)),
        Part::Children => smaller.rows.truncate(1),
        Part::Layout => smaller.layout = Layout::PrimaryKey,
        Part::Definition(index) => {
            let removed = smaller.definitions.remove(index);
            let is_referenced = smaller.definitions.iter().any(|other| other.contains("REFERENCES parent (code)"));
            if removed.contains("UNIQUE") && is_referenced {
                return None;
            }
        }
    }
    (smaller != *schedule).then_some(smaller)
}

/// The script of the smallest schedule found, or `None` if the difference does not occur again.
pub(crate) async fn shrink(
    servers: &mut Servers,
    schedule: &Schedule,
    difference: &Difference,
) -> Result<Option<String>, ServerError> {
    let mut script_of = async |schedule: &Schedule| {
        let run = servers.compare(schedule).await?;
        let is_same = matches!(&run.ending, Ending::Different(other) if other.kind() == difference.kind());
        Ok::<_, ServerError>(is_same.then(|| run.script.text(schedule)))
    };
    let mut smallest = Schedule { steps: difference.history.clone(), ..schedule.clone() };
    let Some(mut script) = script_of(&smallest).await? else { return Ok(None) };
    // Every round but the first and the last removes a part, so the size of the schedule bounds their number.
    for round in 0.. {
        let before = smallest.clone();
        for part in parts(&before, round) {
            if let Some(smaller) = without(&smallest, part)
                && let Some(shorter) = script_of(&smaller).await?
            {
                smallest = smaller;
                script = shorter;
            }
        }
        if round > 0 && smallest == before {
            break;
        }
    }
    Ok(Some(script))
}
