//! Locks with the interface of `parking_lot` that tell `race_search` when they are taken and released.
use std::any::type_name;
use std::marker::PhantomData;
use std::ops::{Deref, DerefMut};

#[derive(Debug, Default)]
pub struct Mutex<T: ?Sized>(parking_lot::Mutex<T>);

#[derive(Debug, Default)]
pub struct RwLock<T: ?Sized>(parking_lot::RwLock<T>);

pub type MutexGuard<'a, T> = Guard<parking_lot::MutexGuard<'a, T>>;
pub type MappedMutexGuard<'a, T> = Guard<parking_lot::MappedMutexGuard<'a, T>>;

pub struct Guard<G> {
    guard: G,
    /// This field comes last, so that it is dropped after the lock has been released.
    held: Held,
}

/// A lock that this thread holds, by its address. The marker keeps the guard on this thread.
struct Held(usize, PhantomData<*const ()>);

impl Held {
    fn new<L: ?Sized>(lock: &L, type_name: &'static str) -> Self {
        let address = std::ptr::from_ref(lock).addr();
        super::before_lock(address, type_name);
        Self(address, PhantomData)
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        super::after_unlock(self.0);
    }
}

impl<T> Mutex<T> {
    pub const fn new(value: T) -> Self {
        Self(parking_lot::Mutex::new(value))
    }

    pub fn into_inner(self) -> T {
        self.0.into_inner()
    }
}

impl<T> From<T> for Mutex<T> {
    fn from(value: T) -> Self {
        Self::new(value)
    }
}

impl<T: ?Sized> Mutex<T> {
    pub fn lock(&self) -> MutexGuard<'_, T> {
        let held = Held::new(self, type_name::<T>());
        Guard { guard: self.0.lock(), held }
    }

    pub fn get_mut(&mut self) -> &mut T {
        self.0.get_mut()
    }
}

impl<T> RwLock<T> {
    pub const fn new(value: T) -> Self {
        Self(parking_lot::RwLock::new(value))
    }

    pub fn read(&self) -> Guard<parking_lot::RwLockReadGuard<'_, T>> {
        let held = Held::new(self, type_name::<T>());
        Guard { guard: self.0.read(), held }
    }

    pub fn write(&self) -> Guard<parking_lot::RwLockWriteGuard<'_, T>> {
        let held = Held::new(self, type_name::<T>());
        Guard { guard: self.0.write(), held }
    }
}

impl<'a, T: ?Sized> MutexGuard<'a, T> {
    pub fn map<U: ?Sized>(this: Self, part: impl FnOnce(&mut T) -> &mut U) -> MappedMutexGuard<'a, U> {
        Guard { guard: parking_lot::MutexGuard::map(this.guard, part), held: this.held }
    }
}

impl<G: Deref> Deref for Guard<G> {
    type Target = G::Target;

    fn deref(&self) -> &Self::Target {
        &self.guard
    }
}

impl<G: DerefMut> DerefMut for Guard<G> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.guard
    }
}
