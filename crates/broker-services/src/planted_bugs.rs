//! Bugs that can be planted in the broker's services on purpose, to show that the simulation finds them. Only builds with
//! the feature `mutants` contain them.
planted_bugs::declare! {
    /// The schema registry responds to a write as soon as it is appended.
    AnswerBeforeCommit,
    /// The schema registry decides a write on a state that has not reached the end of the log.
    DecideBeforeCaughtUp,
    /// The schema registry keeps its state although its topic may have lost records.
    KeepStateAfterLoss,
    /// The schema registry answers every read from the state that it has, without asking the leader.
    NotFoundWithoutBarrier,
    /// The schema registry gives out an id without reserving it with the controller.
    SkipIdReservation,
}
