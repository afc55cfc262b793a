//! The events that end a temporary server: a signal, the end of its standard input, and the end of its parent process.

use std::os::unix::process::parent_id;
use std::time::Duration;

use alluvium_base::thread::Thread;
use futures::future::select_all;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::oneshot;

use crate::{CommandError, Context};

/// The signals with which users and programs ask a process to end.
pub(super) const ENDING_SIGNALS: [libc::c_int; 4] = [libc::SIGHUP, libc::SIGINT, libc::SIGQUIT, libc::SIGTERM];
/// The interval at which the parent is checked. Linux can send a signal instead, but does so as soon as the parent's *thread* ends.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// A listener for [`ENDING_SIGNALS`].
pub(super) struct EndingSignals(Vec<(libc::c_int, Signal)>);

impl EndingSignals {
    /// Installs the handlers. SIGHUP stays ignored in a process that `nohup` has started.
    pub(super) fn listen() -> Result<EndingSignals, CommandError> {
        // SAFETY: all zeros is a valid `sigaction`, which the call fills. Without a new action, it changes nothing.
        let ignores_hangups = unsafe {
            let mut action: libc::sigaction = std::mem::zeroed();
            libc::sigaction(libc::SIGHUP, std::ptr::null(), &raw mut action) == 0
                && action.sa_sigaction == libc::SIG_IGN
        };
        let numbers = ENDING_SIGNALS.into_iter().filter(|number| *number != libc::SIGHUP || !ignores_hangups);
        let listeners = numbers.map(|number| signal(SignalKind::from_raw(number)).map(|listener| (number, listener)));
        listeners.collect::<Result<_, _>>().map(EndingSignals).context("cannot listen for signals")
    }

    /// Waits for a signal, and returns its number.
    pub(super) async fn next(&mut self) -> libc::c_int {
        let position = select_all(self.0.iter_mut().map(|(_, listener)| Box::pin(listener.recv()))).await.1;
        self.0[position].0
    }
}

/// The process that has started this one.
pub struct Owner {
    process: u32,
    signals: EndingSignals,
    input_closed: oneshot::Receiver<()>,
}

impl Owner {
    /// Begins to watch. From then on, signals no longer end the process by themselves. The call must be made within a tokio runtime.
    pub fn watch() -> Result<Owner, CommandError> {
        let (closed, input_closed) = oneshot::channel();
        // The runtime would wait for one of its own threads at its end, and this read cannot be cancelled.
        let reader = Thread::spawn(std::thread::Builder::new().name("standard-input".to_owned()), move || {
            wait_for_end_of_input();
            drop(closed);
        });
        reader.context("cannot watch the standard input")?;
        Ok(Owner { process: parent_id(), signals: EndingSignals::listen()?, input_closed })
    }

    /// Resolves when the owner has ended, or has asked this process to end.
    pub async fn left(mut self) {
        // A forked child of the owner may keep the standard input open.
        let orphaned = async {
            while parent_id() == self.process {
                tokio::time::sleep(CHECK_INTERVAL).await;
            }
        };
        tokio::select! {
            _ = self.signals.next() => {}
            _ = self.input_closed => {}
            () = orphaned => {}
        }
    }
}

/// Discards the standard input until it ends or fails.
fn wait_for_end_of_input() {
    let discard = || std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
    // A launcher may pass on a descriptor that it has made non-blocking.
    while discard().is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock) {
        let mut input = libc::pollfd { fd: libc::STDIN_FILENO, events: libc::POLLIN, revents: 0 };
        // SAFETY: the call gets one valid structure that outlives it.
        unsafe { libc::poll(&raw mut input, 1, -1) };
    }
}
