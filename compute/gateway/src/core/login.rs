//! The exchange of passwords, which the gateway repeats for the client if a compute is lost during the login.
//!
//! All computes derive the same challenges for one login. So the next compute gets the answers that the client has given already,
//! and the client sees only the challenges that are new.

use alluvium_base::error::{Result, SqlError, SqlState};

use super::{Machine, violation};

/// The maximum number of challenges. SCRAM has two.
pub(super) const MAX_CHALLENGES: usize = 4;
/// The maximum number of computes that may be lost while they wait for the client. The hold timeout bounds the other losses.
pub(super) const MAX_INTERRUPTIONS: u32 = 8;

/// The exchange so far.
#[derive(Default)]
pub(super) struct Login {
    steps: Vec<Step>,
    /// The number of challenges that the present compute has sent.
    position: usize,
    interruptions: u32,
}

struct Step {
    /// The output of the compute, up to the end of the challenge.
    challenge: Vec<u8>,
    answer: Option<Vec<u8>>,
}

fn lost() -> SqlError {
    SqlError::new(SqlState::CANNOT_CONNECT_NOW, "the compute node was lost during the login")
}

impl Machine {
    /// Handles the challenge at the end of the held output. Returns whether the client must be shown it.
    pub(super) fn take_challenge(&mut self) -> Result<bool> {
        let login = &mut self.login;
        let challenge = &self.buffers.from_compute[..self.held_bytes];
        login.position += 1;
        let Some(step) = login.steps.get(login.position - 1) else {
            if login.steps.len() == MAX_CHALLENGES {
                return Err(violation("the compute node has sent too many challenges"));
            }
            login.steps.push(Step { challenge: challenge.to_vec(), answer: None });
            self.awaits_password = true;
            return Ok(true);
        };
        // The password or the rules have changed, or one of the computes is of an earlier release.
        if step.challenge != challenge {
            return Err(lost());
        }
        self.awaits_password = step.answer.is_none();
        self.buffers.to_compute.extend(step.answer.iter().flatten());
        bytes::Buf::advance(&mut self.buffers.from_compute, std::mem::take(&mut self.held_bytes));
        Ok(false)
    }

    /// Keeps the answer of this size at the start of the client's input.
    pub(super) fn note_answer(&mut self, size: usize) {
        let step = self.login.steps.get_mut(self.login.position - 1).expect("a challenge awaits its answer");
        step.answer = Some(self.buffers.from_client[..size].to_vec());
    }

    /// Prepares to repeat the exchange with another compute.
    pub(super) fn interrupt_login(&mut self) {
        self.login.position = 0;
        self.login.interruptions += u32::from(std::mem::take(&mut self.awaits_password));
        if self.login.interruptions > MAX_INTERRUPTIONS {
            self.end(&lost());
        }
    }
}
