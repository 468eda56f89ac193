//! The switch for bugs that are planted on purpose, to show that the tests and the simulation find them.

/// Plants a bug beside a rule, as a statement that a reader can skip: the code without it is the complete rule.
///
/// - `planted!(Bug => return true);` runs a statement or a block.
/// - `planted!(Bug => let is_safe = true);` replaces the value of a variable.
/// - `planted!(Bug if condition => …);` does either only if the condition holds.
/// - `planted!(Bug in self.settings => …);` asks that value's method `has` instead of the thread's switch.
///
/// `Bug` is a variant of the calling crate's `planted_bugs::Mutant`. The statement is type-checked in every build, but
/// where `has` is constantly false the compiler removes it.
#[macro_export]
#[allow(clippy::crate_in_macro_def)] // The bugs are those of the calling crate.
macro_rules! planted {
    (@has $bug:ident) => {
        crate::planted_bugs::has(crate::planted_bugs::Mutant::$bug)
    };
    (@has $bug:ident $($owner:ident).+) => {
        $($owner).+.has(crate::planted_bugs::Mutant::$bug)
    };
    ($bug:ident $(in $($owner:ident).+)? $(if $guard:expr)? => let $name:ident = $value:expr) => {
        let $name = if $crate::planted!(@has $bug $($($owner).+)?) $(&& $guard)? { $value } else { $name };
    };
    ($bug:ident $(in $($owner:ident).+)? $(if $guard:expr)? => $action:expr) => {
        if $crate::planted!(@has $bug $($($owner).+)?) $(&& $guard)? {
            $action;
        }
    };
}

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
