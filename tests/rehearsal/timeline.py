"""The record of a run: requests, errors, events and measurements, each with its time."""

import collections
import contextlib
import threading
import time
import traceback

Request = collections.namedtuple("Request", "source begun ended failure")
Error = collections.namedtuple("Error", "source time text")
# `tiers` are those that the event takes away for a while. They decide which errors it can explain.
Event = collections.namedtuple("Event", "name begun ended tiers")


class Timeline:
    """Lists to which all threads append."""

    def __init__(self):
        self.begun = time.time()
        self.requests = []
        self.errors = []
        self.events = []
        self.problems = []
        self.is_over = threading.Event()
        self.threads = []

    def clock(self, moment):
        return "{:.0f}:{:02.0f}".format(*divmod(int(moment - self.begun), 60))

    def say(self, text):
        print(f"{self.clock(time.time()):>6}  {text}", flush=True)

    def error(self, source, text):
        self.errors.append(Error(source, time.time(), " ".join(text.split())))

    def problem(self, text):
        """Records something that fails the run. The run goes on, so that the report is complete."""
        self.problems.append(f"{self.clock(time.time())} {text}")
        self.say(f"PROBLEM: {text}")

    @contextlib.contextmanager
    def event(self, name, *tiers):
        begun = time.time()
        self.say(name)
        try:
            yield
        finally:
            self.events.append(Event(name, begun, time.time(), tiers))

    def in_background(self, function, *arguments):
        """Runs a function in a thread, and returns the thread. `end` waits for it."""

        def guarded():
            try:
                function(*arguments)
            except Exception:
                self.problem(traceback.format_exc())

        self.threads.append(threading.Thread(target=guarded, daemon=True))
        self.threads[-1].start()
        return self.threads[-1]

    def end(self):
        self.is_over.set()
        for thread in self.threads:
            thread.join(300)
            if thread.is_alive():
                self.problem("a client still waits for an answer after five minutes")
