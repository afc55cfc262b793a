//! [`Parker`]: the wait of a connection on its own thread, for its socket and for its waker at once.

use std::io::{PipeReader, PipeWriter, Read, Write};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::task::{Wake, Waker};
use std::time::Duration;

use alluvium_protocol::socket::Socket;
use parking_lot::{Condvar, Mutex, MutexGuard};

/// Lets a connection on its own thread wait for its socket and for its waker at the same time.
#[derive(Default)]
pub(super) struct Parker {
    signal: Arc<Signal>,
    /// The pipe through which a waker ends a wait for the socket. The first such wait opens it.
    pipe: Option<(PipeReader, Arc<PipeWriter>)>,
}

/// The part that wakers share. They may outlive the parker, so they have no lasting reference to its pipe.
#[derive(Default)]
struct Signal {
    state: Mutex<State>,
    woken: Condvar,
}

#[derive(Default)]
struct State {
    is_woken: bool,
    /// The pipe, while the thread waits for the socket. The first waker during that wait writes one byte to it.
    pipe: Option<Arc<PipeWriter>>,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let mut state = self.state.lock();
        if std::mem::replace(&mut state.is_woken, true) {
            return;
        }
        if let Some(pipe) = &state.pipe {
            (&**pipe).write_all(&[0]).expect("an empty pipe with a reader takes a byte");
        }
        drop(state);
        self.woken.notify_one();
    }
}

impl Parker {
    /// Returns a waker that ends the present or the next [`Parker::wait`].
    pub(super) fn waker(&self) -> Waker {
        self.signal.clone().into()
    }

    /// Waits for a waker, and for whatever the last poll of the connection has awaited of its detached `socket`.
    ///
    /// Returns false if neither has come within `longest`, or if the process has no file descriptors left for the wait. The runtime
    /// must then wait in place of this thread.
    pub(super) fn wait(&mut self, socket: Option<&Socket>, longest: Duration) -> bool {
        let socket = socket.filter(|socket| socket.is_awaited());
        if socket.is_some() && self.pipe.is_none() {
            let Ok((reader, writer)) = std::io::pipe() else { return false };
            self.pipe = Some((reader, Arc::new(writer)));
        }
        let mut state = self.signal.state.lock();
        if std::mem::take(&mut state.is_woken) {
            return true;
        }
        let Some((socket, (reader, writer))) = socket.zip(self.pipe.as_mut()) else {
            self.signal.woken.wait_for(&mut state, longest);
            return std::mem::take(&mut state.is_woken);
        };
        state.pipe = Some(writer.clone());
        let is_ready = MutexGuard::unlocked(&mut state, || socket.wait(reader.as_fd(), longest));
        state.pipe = None;
        let is_woken = std::mem::take(&mut state.is_woken);
        if is_woken {
            reader.read_exact(&mut [0]).expect("the waker has written a byte");
        }
        is_ready || is_woken
    }
}
