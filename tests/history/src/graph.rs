//! The dependency graph of reads and commits, and its cycles.

use std::collections::{BTreeMap, BTreeSet, BinaryHeap, HashMap, HashSet};

use crate::lists::{Lists, Read, finding};
use crate::{Anomaly, Finding, History, Isolation, Outcome, Transaction};

/// From how many points of a component the shortest circle is looked for, at most.
const MAX_STARTS: usize = 64;

/// Why a point lies before another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Why {
    /// Versions of a key.
    Ww(u64),
    /// A version of a key was read.
    Wr(u64),
    /// A key was read before the version.
    Rw(u64),
    /// The same between the places of two serializable transactions in their serial order.
    SerialRw(u64),
    /// The order within a transaction.
    Order,
    /// By the clock.
    Time,
}

#[derive(Clone, Copy, Debug)]
struct Arrow {
    to: usize,
    why: Why,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Point {
    /// A transaction, or one of its statements, reads.
    Snapshot {
        transaction: usize,
    },
    /// A statement reads the newest state of one key.
    Newest {
        transaction: usize,
    },
    Commit {
        transaction: usize,
    },
    /// The first of the commits whose appends to a key were never read.
    Unseen,
    /// A time on the clock.
    Time,
}

impl Point {
    fn transaction(self) -> Option<usize> {
        match self {
            Point::Snapshot { transaction } | Point::Newest { transaction } | Point::Commit { transaction } => {
                Some(transaction)
            }
            Point::Unseen | Point::Time => None,
        }
    }
}

/// When something happened: not before, not after.
#[derive(Clone, Copy)]
struct Span {
    from: u64,
    until: Option<u64>,
    /// The time from which all snapshots of its primary must show what it has seen. For a read that may hold undurable commits this
    /// is the time of a final answer, if there was one.
    public_from: Option<u64>,
}

#[derive(Default)]
struct Graph {
    points: Vec<Point>,
    arrows: Vec<Vec<Arrow>>,
    /// Of each transaction: the point of each statement. Under READ COMMITTED one that does not read its snapshot has none.
    snapshots: Vec<Vec<Option<usize>>>,
    commits: Vec<Option<usize>>,
    /// Of each committed serializable transaction: its place in the serial order. These points have arrows only to each other.
    serial: Vec<Option<usize>>,
    spans: BTreeMap<usize, Span>,
    /// Transactions with a key to which they appended a value that was never read.
    unseen: HashSet<(usize, u64)>,
}

/// Reports one circle of each knot.
pub(crate) fn find_circles(history: &History, lists: &Lists, findings: &mut Vec<Finding>) {
    let mut graph = Graph::default();
    let of_snapshot = lists.reads.iter().filter(|read| read.of_snapshot);
    let readers: HashSet<_> = of_snapshot.map(|read| (read.transaction, read.statement)).collect();
    for (number, transaction) in history.transactions.iter().enumerate() {
        let reads = |statement| readers.contains(&(number, statement));
        graph.add_transaction(number, transaction, lists.committed[number], reads);
    }
    graph.add_versions(history, lists);
    graph.add_times(history);
    let levels: [fn(Why) -> bool; 4] = [
        |why| matches!(why, Why::Ww(_)),
        |why| matches!(why, Why::Ww(_) | Why::Wr(_) | Why::Order),
        |why| !matches!(why, Why::Time),
        |_| true,
    ];
    let mut told = HashSet::new();
    for allowed in levels {
        for component in graph.components(allowed) {
            if component.iter().any(|point| told.contains(point)) {
                continue;
            }
            let circle = graph.circle(&component, allowed);
            told.extend(circle.iter().map(|(point, _)| *point));
            findings.push(graph.name(history, &circle));
        }
    }
}

impl Graph {
    fn add(&mut self, point: Point) -> usize {
        self.points.push(point);
        self.arrows.push(Vec::new());
        self.points.len() - 1
    }

    fn arrow(&mut self, from: usize, to: usize, why: Why) {
        assert_ne!(from, to, "{why:?}: nothing lies before itself");
        self.arrows[from].push(Arrow { to, why });
    }

    fn add_transaction(
        &mut self,
        number: usize,
        transaction: &Transaction,
        committed: bool,
        reads: impl Fn(usize) -> bool,
    ) {
        let mut points = Vec::new();
        let mut last = None::<usize>;
        let repeatable = transaction.isolation != Isolation::ReadCommitted;
        for (place, statement) in transaction.statements.iter().enumerate() {
            if repeatable && last.is_some() {
                points.push(last);
                continue;
            }
            if !repeatable && !reads(place) {
                points.push(None);
                continue;
            }
            let point = self.add(Point::Snapshot { transaction: number });
            let until = Some(statement.ended);
            let public_from = if transaction.may_read_undurable(place) { statement.confirmed_at() } else { until };
            self.spans.insert(point, Span { from: statement.begun, until, public_from });
            last.into_iter().for_each(|last| self.arrow(last, point, Why::Order));
            last = Some(point);
            points.push(last);
        }
        let commit = committed.then(|| {
            let from = transaction.asked.expect("who has committed has asked for it");
            let until = match transaction.outcome {
                Outcome::Committed(told) => Some(told),
                Outcome::Aborted | Outcome::Unknown => None,
            };
            let commit = self.add(Point::Commit { transaction: number });
            self.spans.insert(commit, Span { from, until, public_from: until });
            last.into_iter().for_each(|last| self.arrow(last, commit, Why::Order));
            commit
        });
        self.snapshots.push(points);
        self.commits.push(commit);
        let is_serial = committed && transaction.isolation == Isolation::Serializable;
        let serial = is_serial.then(|| self.add(Point::Commit { transaction: number }));
        self.serial.push(serial);
    }

    /// The place in the serial order of the transaction that a point belongs to.
    fn serial_of(&self, point: usize) -> Option<usize> {
        self.serial[self.points[point].transaction()?]
    }

    /// Orders the transactions of two points, if both are serializable.
    fn serial_arrow(&mut self, from: usize, to: usize, why: Why) {
        if let Some((from, to)) = self.serial_of(from).zip(self.serial_of(to)) {
            self.arrow(from, to, why);
        }
    }

    /// Adds the commit, or the check, that later statements see because this one read the newest state.
    fn add_seen(&mut self, history: &History, seen: usize, transaction: usize, statement: usize, why: Why) {
        let next = self.snapshots[transaction].iter().skip(statement + 1).flatten().next().copied();
        if history.transactions[transaction].isolation == Isolation::ReadCommitted
            && let Some(next) = next
        {
            self.arrow(seen, next, why);
        }
    }

    /// `writer` wrote the version of a key before the one of `next`.
    fn add_overwrite(&mut self, history: &History, writer: usize, next: (usize, usize), key: u64) {
        let (Some(before), Some(after)) = (self.commits[writer], self.commits[next.0]) else { return };
        if writer == next.0 {
            return;
        }
        self.arrow(before, after, Why::Ww(key));
        self.serial_arrow(before, after, Why::Ww(key));
        if history.transactions[next.0].isolation != Isolation::ReadCommitted
            && let Some(snapshot) = self.snapshots[next.0][next.1]
        {
            self.arrow(before, snapshot, Why::Ww(key));
        }
        self.add_seen(history, before, next.0, next.1, Why::Ww(key));
    }

    fn add_versions(&mut self, history: &History, lists: &Lists) {
        let mut unseen = HashMap::new();
        let kept = lists.kept();
        let keys: BTreeSet<u64> = kept.keys().chain(lists.orders.keys()).copied().collect();
        for key in keys {
            let order = lists.orders.get(&key).map_or(&[][..], Vec::as_slice);
            let writers: Vec<_> = order.iter().filter_map(|value| lists.appended(key, *value)).collect();
            let writers: Vec<_> = writers.iter().map(|append| (append.transaction, append.statement)).collect();
            let writers: Vec<_> = writers.into_iter().filter(|(writer, _)| self.commits[*writer].is_some()).collect();
            writers.windows(2).for_each(|pair| self.add_overwrite(history, pair[0].0, pair[1], key));
            let nowhere: BTreeSet<usize> = kept
                .get(&key)
                .into_iter()
                .flatten()
                .filter(|(value, _)| !order.contains(value))
                .map(|(_, writer)| *writer)
                .collect();
            if nowhere.is_empty() {
                continue;
            }
            let first = self.add(Point::Unseen);
            for writer in &nowhere {
                self.unseen.insert((*writer, key));
                if let Some((last, _)) = writers.last() {
                    self.add_overwrite(history, *last, (*writer, 0), key);
                }
                let commit = self.commits[*writer].expect("kept appends are committed");
                self.arrow(first, commit, Why::Order);
            }
            unseen.insert(key, (first, nowhere));
        }
        for read in &lists.reads {
            let order = &lists.orders.get(&read.key).map_or(&[][..], Vec::as_slice);
            let Some(rest) = order.strip_prefix(read.base.as_slice()) else { continue };
            if !read.is_check {
                self.add_read(history, lists, read, rest, unseen.get(&read.key));
            }
            // A read under a lock counts at its transaction's commit. A final answer makes it count without one.
            let is_confirmed = history.transactions[read.transaction].statements[read.statement].confirmed.is_some();
            if read.is_check || !read.of_snapshot && is_confirmed {
                self.add_newest(history, lists, read, rest);
            }
        }
    }

    /// The commit that appended a value of a read's key, unless that is the reader's own.
    fn commit_of(&self, lists: &Lists, read: &Read, value: u64) -> Option<usize> {
        let writer = lists.appended(read.key, value)?.transaction;
        self.commits[writer].filter(|_| writer != read.transaction)
    }

    /// Gives a read of the newest state a point of its own. `rest` was appended behind what was read. The point has no place in the
    /// serial order, because a check looks past the snapshot under SERIALIZABLE, too.
    fn add_newest(&mut self, history: &History, lists: &Lists, read: &Read, rest: &[u64]) {
        let Read { transaction, statement, key, .. } = *read;
        let point = self.add(Point::Newest { transaction });
        let reader = &history.transactions[transaction].statements[statement];
        let span = Span { from: reader.begun, until: Some(reader.ended), public_from: reader.confirmed_at() };
        self.spans.insert(point, span);
        let before = read.base.iter().rev().find_map(|value| self.commit_of(lists, read, *value));
        if let Some(before) = before {
            self.arrow(before, point, Why::Wr(key));
        }
        let after = rest.iter().find_map(|value| self.commit_of(lists, read, *value));
        // A read of a part of one transaction's appends is reported as an intermediate read.
        if let Some(after) = after.filter(|after| Some(*after) != before) {
            self.arrow(point, after, Why::Rw(key));
        }
        // A read under a lock has these arrows from `add_read`.
        if read.is_check {
            self.add_seen(history, point, transaction, statement, Why::Order);
            self.commits[transaction].into_iter().for_each(|commit| self.arrow(point, commit, Why::Order));
        }
    }

    /// `rest` was appended behind what was read.
    fn add_read(
        &mut self,
        history: &History,
        lists: &Lists,
        read: &Read,
        rest: &[u64],
        unseen: Option<&(usize, BTreeSet<usize>)>,
    ) {
        let Read { transaction, statement, key, .. } = *read;
        let commit_of = |graph: &Graph, value: &u64| graph.commit_of(lists, read, *value);
        let commit = self.commits[transaction];
        let point = if read.of_snapshot { self.snapshots[transaction][statement] } else { commit };
        let before = read.base.iter().rev().find_map(|value| commit_of(self, value));
        if let Some(before) = before {
            point.into_iter().for_each(|point| self.arrow(before, point, Why::Wr(key)));
            point.into_iter().for_each(|point| self.serial_arrow(before, point, Why::Wr(key)));
            if !read.of_snapshot {
                self.add_seen(history, before, transaction, statement, Why::Wr(key));
            }
        }
        let Some(point) = point else { return };
        // ROLLBACK TO has released the lock: what others appended since may lie before this transaction's commit.
        if !read.of_snapshot && history.transactions[transaction].statements[statement].undone_at.is_some() {
            return;
        }
        let mut later = rest.iter().filter_map(|value| commit_of(self, value)).filter(|after| Some(*after) != before);
        let serializable = later.find(|after| self.serial_of(*after).is_some());
        if let Some(after) = serializable {
            self.serial_arrow(point, after, Why::SerialRw(key));
        }
        match rest.iter().find_map(|value| commit_of(self, value)) {
            // A part of what a transaction appended: that is told by itself.
            Some(after) if Some(after) == before => {}
            Some(after) => self.arrow(point, after, Why::Rw(key)),
            None => {
                let Some((first, nowhere)) = unseen else { return };
                let last = before.and_then(|before| self.points[before].transaction());
                if last.is_some_and(|last| nowhere.contains(&last)) {
                    return;
                }
                if read.of_snapshot {
                    self.arrow(point, *first, Why::Rw(key));
                    return;
                }
                for writer in nowhere.iter().filter(|writer| **writer != transaction) {
                    let after = self.commits[*writer].expect("kept appends are committed");
                    self.arrow(point, after, Why::Rw(key));
                }
            }
        }
    }

    /// Adds real-time order: of commits everywhere, of snapshots on one primary. A snapshot of a primary that was
    /// replaced may be old, but none is of the future.
    fn add_times(&mut self, history: &History) {
        let spans: Vec<(usize, Span)> = self.spans.iter().map(|(point, span)| (*point, *span)).collect();
        let everywhere = self.clock(spans.iter().map(|(point, span)| (*point, span.until)));
        let primary = |point: usize| {
            let transaction = self.points[point].transaction().expect("only transactions have spans");
            history.transactions[transaction].primary
        };
        let mut by_primary = BTreeMap::<u64, Vec<(usize, Span)>>::new();
        for (point, span) in &spans {
            by_primary.entry(primary(*point)).or_default().push((*point, *span));
        }
        // Who has written nothing reads and no more, also when it commits.
        let is_in_log = |point: Point| match point {
            Point::Commit { transaction } => history.transactions[transaction].has_written(),
            _ => false,
        };
        for (point, span) in &spans {
            if is_in_log(self.points[*point]) {
                self.after(&everywhere, span.from, *point);
            }
        }
        let clocks: BTreeMap<_, _> = by_primary
            .iter()
            .map(|(number, spans)| (*number, self.clock(spans.iter().map(|(point, span)| (*point, span.public_from)))))
            .collect();
        for (number, spans) in by_primary {
            let starts = history.primaries.get(&number).copied();
            for (point, span) in spans {
                if !is_in_log(self.points[point]) {
                    self.after(&clocks[&number], span.from, point);
                    let transaction = self.points[point].transaction().map(|at| &history.transactions[at]);
                    if let Some((primary, asked)) = transaction.and_then(|transaction| transaction.read_after)
                        && let Some(clock) = clocks.get(&primary)
                    {
                        self.after(clock, asked, point);
                    }
                    starts.into_iter().for_each(|starts| self.after(&everywhere, starts, point));
                }
            }
        }
    }

    /// Times at which points are over, each before the next.
    fn clock(&mut self, ends: impl Iterator<Item = (usize, Option<u64>)>) -> BTreeMap<u64, usize> {
        let mut clock = BTreeMap::new();
        for (point, until) in ends {
            if let Some(until) = until {
                let time = *clock.entry(until).or_insert_with(|| self.add(Point::Time));
                self.arrow(point, time, Why::Time);
            }
        }
        let times: Vec<usize> = clock.values().copied().collect();
        times.windows(2).for_each(|pair| self.arrow(pair[0], pair[1], Why::Time));
        clock
    }

    fn after(&mut self, clock: &BTreeMap<u64, usize>, from: u64, point: usize) {
        if let Some((_, time)) = clock.range(..from).next_back() {
            self.arrow(*time, point, Why::Time);
        }
    }

    /// Knots: sets of points each of which lies before each other (Tarjan's algorithm, without recursion).
    fn components(&self, allowed: fn(Why) -> bool) -> Vec<Vec<usize>> {
        const UNSEEN: usize = usize::MAX;
        let count = self.points.len();
        let mut index = vec![UNSEEN; count];
        let mut low = vec![0; count];
        let mut on_stack = vec![false; count];
        let mut stack = Vec::new();
        let mut next = 0;
        let mut knots = Vec::new();
        for root in 0..count {
            if index[root] != UNSEEN {
                continue;
            }
            let mut walk = vec![(root, 0)];
            while let Some((point, place)) = walk.last_mut() {
                let point = *point;
                if *place == 0 {
                    index[point] = next;
                    low[point] = next;
                    on_stack[point] = true;
                    next += 1;
                    stack.push(point);
                }
                let Some(arrow) = self.arrows[point].get(*place) else {
                    walk.pop();
                    if let Some((before, _)) = walk.last() {
                        low[*before] = low[*before].min(low[point]);
                    }
                    if low[point] == index[point] {
                        let begin = stack.iter().rposition(|one| *one == point).expect("it is on the stack");
                        let knot = stack.split_off(begin);
                        knot.iter().for_each(|one| on_stack[*one] = false);
                        if knot.len() > 1 {
                            knots.push(knot);
                        }
                    }
                    continue;
                };
                *place += 1;
                if !allowed(arrow.why) {
                    continue;
                }
                if index[arrow.to] == UNSEEN {
                    walk.push((arrow.to, 0));
                } else if on_stack[arrow.to] {
                    low[point] = low[point].min(index[arrow.to]);
                }
            }
        }
        knots
    }

    /// The circle with the fewest rw, then the least use of the clock, then the shortest. Points with the arrows that leave them.
    fn circle(&self, component: &[usize], allowed: fn(Why) -> bool) -> Vec<(usize, Why)> {
        let inside: HashSet<usize> = component.iter().copied().collect();
        let mut starts: Vec<_> =
            component.iter().filter(|point| self.points[**point].transaction().is_some()).collect();
        starts.sort();
        let circles = starts.into_iter().take(MAX_STARTS).filter_map(|start| self.way_back(*start, &inside, allowed));
        circles.min_by_key(|(cost, _)| *cost).map(|(_, circle)| circle).expect("there is a way back in a component")
    }

    fn way_back(
        &self,
        start: usize,
        inside: &HashSet<usize>,
        allowed: fn(Why) -> bool,
    ) -> Option<(u64, Vec<(usize, Why)>)> {
        let cost = |why: Why| match why {
            Why::Rw(_) | Why::SerialRw(_) => 1_000_000,
            Why::Time => 1_000,
            Why::Ww(_) | Why::Wr(_) | Why::Order => 1,
        };
        let mut best = HashMap::<usize, (u64, usize, Why)>::new();
        let mut open = BinaryHeap::from([(std::cmp::Reverse(0), start)]);
        while let Some((std::cmp::Reverse(so_far), point)) = open.pop() {
            if point == start && so_far > 0 {
                let mut circle = Vec::new();
                let mut at = start;
                loop {
                    let (_, before, why) = best[&at];
                    circle.push((before, why));
                    at = before;
                    if at == start {
                        circle.reverse();
                        return Some((so_far, circle));
                    }
                }
            }
            if best.get(&point).is_some_and(|(known, _, _)| *known < so_far) {
                continue;
            }
            for arrow in self.arrows[point].iter().filter(|arrow| allowed(arrow.why) && inside.contains(&arrow.to)) {
                let total = so_far + cost(arrow.why);
                if best.get(&arrow.to).is_none_or(|(known, _, _)| total < *known) {
                    best.insert(arrow.to, (total, point, arrow.why));
                    open.push((std::cmp::Reverse(total), arrow.to));
                }
            }
        }
        None
    }

    fn name(&self, history: &History, circle: &[(usize, Why)]) -> Finding {
        let ends = |place: usize| {
            let (point, why) = circle[place];
            (self.points[point], why, self.points[circle[(place + 1) % circle.len()].0])
        };
        let arrows: Vec<_> = (0..circle.len()).map(ends).collect();
        let mut transactions = Vec::new();
        for transaction in arrows.iter().filter_map(|(point, _, _)| point.transaction()) {
            if !transactions.contains(&transaction) {
                transactions.push(transaction);
            }
        }
        let reads: Vec<_> = arrows.iter().filter(|(_, why, _)| matches!(why, Why::Rw(_))).collect();
        let has = |wanted: fn(&Why) -> bool| arrows.iter().any(|(_, why, _)| wanted(why));
        // Of those whose appends to a key were never read, others may have been.
        let is_read = |transaction: usize| {
            let reads = |(from, why, _): &(Point, Why, Point)| {
                matches!(why, Why::Wr(_)) && from.transaction() == Some(transaction)
            };
            arrows.iter().any(reads)
        };
        let to_unseen = |place: usize| match arrows[place] {
            (_, Why::Ww(key) | Why::Rw(key), to) => {
                let next = arrows[(place + 1) % arrows.len()].2;
                let to = to.transaction().or(next.transaction());
                to.is_some_and(|to| self.unseen.contains(&(to, key)) && !is_read(to))
            }
            _ => false,
        };
        let follows_check =
            |arrow: &(Point, Why, Point)| matches!(arrow, (Point::Newest { .. }, Why::Order, Point::Snapshot { .. }));
        let anomaly = if (0..arrows.len()).any(to_unseen) {
            Anomaly::LostAppend
        } else if arrows.iter().any(follows_check) && !reads.is_empty() {
            Anomaly::UnseenCheck
        } else if has(|why| matches!(why, Why::SerialRw(_))) {
            Anomaly::WriteSkew
        } else if has(|why| matches!(why, Why::Time)) {
            match reads.first() {
                Some(_) => Anomaly::StaleRead,
                None if has(|why| matches!(why, Why::Wr(_))) => Anomaly::EarlyRead,
                None => Anomaly::TimeReversal,
            }
        } else {
            match reads[..] {
                [] if has(|why| matches!(why, Why::Wr(_))) => Anomaly::CircularInformationFlow,
                [] => Anomaly::DirtyWrite,
                [(reader, Why::Rw(key), _)] => {
                    let reader = reader.transaction();
                    let key = *key;
                    let came = |(from, why, to): &(Point, Why, Point)| {
                        *why == Why::Wr(key) && to.transaction() == reader && from.transaction() != reader
                    };
                    let of_key = |(_, why, _): &(Point, Why, Point)| {
                        [Why::Ww(key), Why::Wr(key), Why::Rw(key), Why::Order].contains(why)
                    };
                    let on_one_key = transactions.len() == 2 && arrows.iter().all(of_key);
                    let repeatable =
                        reader.is_some_and(|reader| history.transactions[reader].isolation != Isolation::ReadCommitted);
                    if arrows.iter().any(came) || on_one_key && !repeatable {
                        Anomaly::NonRepeatableRead
                    } else if on_one_key {
                        Anomaly::LostUpdate
                    } else {
                        Anomaly::ReadSkew
                    }
                }
                _ => Anomaly::NonadjacentCycle,
            }
        };
        finding(anomaly, transactions, self.describe(&arrows))
    }

    fn describe(&self, arrows: &[(Point, Why, Point)]) -> String {
        let steps = arrows.iter().filter_map(|(from, why, _)| {
            let at = match from {
                Point::Snapshot { transaction } => format!("{transaction} reads"),
                Point::Newest { transaction } => format!("{transaction} reads the newest"),
                Point::Commit { transaction } => format!("{transaction} commits"),
                Point::Unseen => return None,
                Point::Time => return None,
            };
            Some(match why {
                Why::Ww(key) => format!("{at} -ww {key}->"),
                Why::Wr(key) => format!("{at} -wr {key}->"),
                Why::Rw(key) | Why::SerialRw(key) => format!("{at} -rw {key}->"),
                Why::Order => format!("{at} ->"),
                Why::Time => format!("{at} -told before->"),
            })
        });
        let steps: Vec<_> = steps.collect();
        let back = steps.first().and_then(|first| first.split(' ').next()).unwrap_or("?").to_owned();
        format!("{} {back}", steps.join(" "))
    }
}
