//! The switch for bugs that are planted on purpose, to show that the tests and the simulation find them.

/// Declares a crate's planted bugs as the enum `Mutant`, and `has`, which says whether one is planted. Only a build
/// with that crate's feature `mutants` has `plant`; in any other build `has` is constantly false.
#[macro_export]
macro_rules! declare {
    ($($(#[$doc:meta])* $bug:ident,)*) => {
        #[derive(Clone, Copy, Debug, Eq, PartialEq)]
        pub enum Mutant {
            $($(#[$doc])* $bug,)*
        }

        #[cfg(feature = "mutants")]
        impl Mutant {
            pub const ALL: &[Mutant] = &[$(Mutant::$bug,)*];
        }

        #[cfg(feature = "mutants")]
        std::thread_local! {
            static PLANTED: std::cell::Cell<Option<Mutant>> = const { std::cell::Cell::new(None) };
        }

        /// Plants a bug in all code that runs on this thread, as all simulated nodes do. `None` removes it.
        #[cfg(feature = "mutants")]
        pub fn plant(mutant: Option<Mutant>) {
            PLANTED.set(mutant);
        }

        #[cfg(feature = "mutants")]
        pub(crate) fn has(mutant: Mutant) -> bool {
            PLANTED.get() == Some(mutant)
        }

        #[cfg(not(feature = "mutants"))]
        pub(crate) const fn has(_mutant: Mutant) -> bool {
            false
        }
    };
}
