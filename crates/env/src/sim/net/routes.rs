//! The faults of the routes between simulated hosts: blocked, refused and slow routes, and the traffic they hold back.
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use crate::sim::event_queue::Event;

/// The network path from one host to another. The opposite direction is a separate route.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct Route {
    pub from: usize,
    pub to: usize,
}

#[derive(Default)]
pub struct Routes {
    cut: BTreeSet<Route>,
    /// Routes on which new connections are refused although a listener exists.
    refused: BTreeSet<Route>,
    /// The extra latency of each slow route, in nanoseconds.
    slow: BTreeMap<Route, Range<u64>>,
    /// Events that are held back because their route is blocked.
    held: Vec<(Route, Event)>,
}

impl Route {
    pub fn back(self) -> Route {
        Route { from: self.to, to: self.from }
    }
}

impl Routes {
    pub fn cut(&mut self, route: Route) {
        self.cut.insert(route);
    }

    pub fn is_cut(&self, route: Route) -> bool {
        !self.cut.is_empty() && self.cut.contains(&route)
    }

    pub fn refuse(&mut self, route: Route) {
        self.refused.insert(route);
    }

    pub fn is_refused(&self, route: Route) -> bool {
        self.refused.contains(&route)
    }

    pub fn slow_down(&mut self, route: Route, by_ns: Range<u64>) {
        self.slow.insert(route, by_ns);
    }

    pub fn delay_ns(&self, route: Route) -> Option<Range<u64>> {
        if self.slow.is_empty() { None } else { self.slow.get(&route).cloned() }
    }

    /// If the route is blocked, holds the event back until it is healed, and returns true.
    pub fn holds(&mut self, route: Route, event: impl FnOnce() -> Event) -> bool {
        let is_cut = self.is_cut(route);
        if is_cut {
            self.held.push((route, event()));
        }
        is_cut
    }

    /// Ends all faults of these routes. Returns the events that they have held back.
    pub fn heal(&mut self, heals: impl Fn(Route) -> bool) -> Vec<(Route, Event)> {
        self.cut.retain(|route| !heals(*route));
        self.refused.retain(|route| !heals(*route));
        self.slow.retain(|route, _| !heals(*route));
        self.held.extract_if(.., |(route, _)| heals(*route)).collect()
    }
}
