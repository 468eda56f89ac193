//! Keeps the Kafka clients of recent callers, so that a request seldom has to connect. A client serves one request at
//! a time, because a broker responds in order and a slow request would hold up the others.
use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use client::Session;
use env::sync::Mutex;
use env::{Env, Instant};
use security::Principal;

const IDLE_SESSIONS_MAX: usize = 16;
const IDLE_TIME_MAX: Duration = Duration::from_secs(30);

#[derive(Default)]
pub struct SessionPool(Mutex<PoolState>);

#[derive(Default)]
struct PoolState {
    /// The oldest comes first.
    idle: VecDeque<IdleSession>,
    has_expiry_task: bool,
}

struct IdleSession {
    owner: (Principal, IpAddr),
    session: Session,
    expires: Instant,
}

impl SessionPool {
    /// Takes the session that was used last, so that the throttle which a quota has put on it delays the next request.
    pub fn take(&self, owner: &(Principal, IpAddr)) -> Option<Session> {
        let idle = &mut self.0.lock().idle;
        let place = idle.iter().rposition(|idle| idle.owner == *owner)?;
        idle.remove(place).map(|idle| idle.session)
    }

    pub fn put(self: &Arc<Self>, env: &Env, owner: (Principal, IpAddr), session: Session) {
        let mut state = self.0.lock();
        if state.idle.len() >= IDLE_SESSIONS_MAX {
            state.idle.pop_front();
        }
        state.idle.push_back(IdleSession { owner, session, expires: env.clock.now() + IDLE_TIME_MAX });
        if !std::mem::replace(&mut state.has_expiry_task, true) {
            let (pool, clock) = (self.clone(), env.clock.clone());
            let expiry = async move {
                while let Some(next) = pool.expire(clock.now()) {
                    clock.sleep_until(next).await;
                }
            };
            env.spawn.task("console sessions", Box::pin(expiry));
        }
    }

    /// Closes the expired sessions, and returns when the next one expires.
    fn expire(&self, now: Instant) -> Option<Instant> {
        let mut state = self.0.lock();
        state.idle.retain(|idle| idle.expires > now);
        state.has_expiry_task = !state.idle.is_empty();
        state.idle.front().map(|idle| idle.expires)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_goes_only_to_its_owner_and_not_for_long() {
        let runtime = env::real::Runtime::new(1).unwrap();
        let (env, pool) = (runtime.env(), Arc::new(SessionPool::default()));
        let owner = |name: &str, host| (Principal::user(name), IpAddr::from([10, 0, 0, host]));
        // A session connects only when it is used.
        let session = Session::new(env.clone(), vec![client::Address::new("unused.invalid", 1)], Default::default());
        (0..=IDLE_SESSIONS_MAX as u8).for_each(|host| pool.put(&env, owner("a", host), session.clone()));
        let found = [owner("a", 0), owner("b", 1), owner("a", 1), owner("a", 1)].map(|it| pool.take(&it).is_some());
        assert_eq!(found, [false, false, true, false]);
        assert_eq!(pool.expire(env.clock.now() + IDLE_TIME_MAX), None);
        assert!(pool.take(&owner("a", 2)).is_none());
    }
}
