//! Tests share sessions: session epochs, incremental responses, and closed connections.
use super::*;

fn key(member: &str) -> SessionKey {
    SessionKey { group_id: "g".into(), member: member.into() }
}

fn id(partition: i32) -> SharePartitionId {
    SharePartitionId { topic: TopicId([1; 16]), partition }
}

fn request(epoch: i32, partitions: &[i32], forgotten: &[i32]) -> SessionRequest {
    let asked = |partition: &i32| RequestedSharePartition { id: id(*partition), topic: Some("t".into()) };
    SessionRequest {
        key: key("m"),
        epoch,
        partitions: partitions.iter().map(asked).collect(),
        forgotten: forgotten.iter().map(|partition| id(*partition)).collect(),
        acknowledges: false,
    }
}

fn partitions(asked: Result<Vec<RequestedSharePartition>, ErrorCode>) -> Result<Vec<i32>, ErrorCode> {
    asked.map(|asked| asked.iter().map(|asked| asked.id.partition).collect())
}

fn answer(partition: i32, has_records: bool, is_error: bool) -> PartitionOutcome {
    PartitionOutcome { id: id(partition), has_records, is_error }
}

fn is_unused<C>(sessions: &ShareSessions<C>, group_id: &str) -> bool {
    let mut is_unused = false;
    sessions.if_unused(group_id, || is_unused = true);
    is_unused
}

#[test]
fn a_session_counts_the_requests_of_both_kinds() {
    let (sessions, connection) = (ShareSessions::new(10), Arc::new(()));
    let begin =
        |epoch, add: &[i32], forget: &[i32]| partitions(sessions.begin(&request(epoch, add, forget), &connection));
    assert_eq!(begin(1, &[], &[]), Err(ErrorCode::ShareSessionNotFound));
    assert_eq!(sessions.acknowledge(&key("m"), 1), Err(ErrorCode::ShareSessionNotFound));
    assert_eq!(begin(0, &[0, 1], &[]), Ok(vec![0, 1]));
    assert_eq!(sessions.acknowledge(&key("m"), 0), Err(ErrorCode::InvalidShareSessionEpoch));
    assert_eq!(sessions.acknowledge(&key("m"), 1), Ok(()));
    assert_eq!(begin(1, &[], &[]), Err(ErrorCode::InvalidShareSessionEpoch));
    assert_eq!(begin(2, &[2], &[0]), Ok(vec![1, 2]));
    assert_eq!(sessions.acknowledge(&key("m"), 2), Err(ErrorCode::InvalidShareSessionEpoch));
    assert_eq!(begin(0, &[5], &[]), Ok(vec![5]), "the session is reopened");
    assert_eq!(begin(-1, &[], &[]), Ok(vec![]));
    assert_eq!(sessions.end(&key("m")).map(|closed| closed.partitions), Some(vec![id(5)]));
    assert_eq!(begin(-1, &[], &[]), Err(ErrorCode::ShareSessionNotFound));
}

#[test]
fn the_last_epoch_is_followed_by_the_first() {
    assert_eq!(next_epoch(i32::MAX), 1);
}

#[test]
fn an_incremental_response_has_only_changed_partitions() {
    let (sessions, connection) = (ShareSessions::new(10), Arc::new(()));
    sessions.begin(&request(0, &[0, 1], &[]), &connection).unwrap();
    let finish = |epoch, answers: &[PartitionOutcome]| sessions.finish(&key("m"), epoch, answers);
    assert_eq!(finish(0, &[answer(0, false, false), answer(1, false, false)]), Ok(vec![true, true]));
    sessions.begin(&request(1, &[2], &[]), &connection).unwrap();
    let answers = [answer(0, true, false), answer(1, false, false), answer(2, false, false)];
    assert_eq!(finish(1, &answers), Ok(vec![true, false, true]));
    // A partition that has returned records is read last in the next fetch.
    assert_eq!(partitions(sessions.begin(&request(2, &[], &[]), &connection)), Ok(vec![1, 2, 0]));
    assert_eq!(finish(2, &[answer(1, false, true), answer(2, false, false)]), Ok(vec![true, false]));
    sessions.begin(&request(3, &[], &[]), &connection).unwrap();
    assert_eq!(finish(3, &[answer(1, false, false)]), Ok(vec![true]), "the error is over");
    assert_eq!(finish(2, &[]), Err(ErrorCode::InvalidShareSessionEpoch), "another request has come since");
}

#[test]
fn a_full_cache_opens_no_session_but_a_member_may_reopen_its_own() {
    let (sessions, connection) = (ShareSessions::new(1), Arc::new(()));
    sessions.begin(&request(0, &[0], &[]), &connection).unwrap();
    assert!(sessions.begin(&request(0, &[0], &[]), &connection).is_ok());
    let other = SessionRequest { key: key("n"), ..request(0, &[0], &[]) };
    assert_eq!(sessions.begin(&other, &connection), Err(ErrorCode::ShareSessionLimitReached));
}

#[test]
fn the_first_request_acknowledges_nothing() {
    let sessions = ShareSessions::new(1);
    let request = SessionRequest { acknowledges: true, ..request(0, &[0], &[]) };
    assert_eq!(sessions.begin(&request, &Arc::new(())), Err(ErrorCode::InvalidRequest));
}

#[test]
fn the_end_of_an_old_connection_spares_the_new_session_of_its_member() {
    let (sessions, old, new) = (ShareSessions::new(10), Arc::new(1), Arc::new(2));
    sessions.begin(&request(0, &[0], &[]), &old).unwrap();
    sessions.begin(&request(0, &[0], &[]), &new).unwrap();
    assert!(sessions.end_all_of(&old).is_empty());
    assert!(!is_unused(&sessions, "g"));
    let closed =
        sessions.end_all_of(&new).into_iter().map(|closed| (SessionKey::clone(&closed.key), closed.partitions));
    assert_eq!(closed.collect::<Vec<_>>(), vec![(key("m"), vec![id(0)])]);
    assert!(is_unused(&sessions, "g"));
}

fn close_session<C>(sessions: &ShareSessions<C>) -> Option<ClosedSession> {
    sessions.acknowledge(&key("m"), EPOCH_FINAL).unwrap();
    sessions.end(&key("m"))
}

#[test]
fn a_slow_final_request_does_not_close_the_member_s_next_session() {
    let (sessions, first, second) = (ShareSessions::new(10), Arc::new(1), Arc::new(2));
    sessions.begin(&request(0, &[0], &[]), &first).unwrap();
    sessions.acknowledge(&key("m"), EPOCH_FINAL).unwrap();
    sessions.begin(&request(0, &[0], &[]), &second).unwrap();

    assert!(sessions.end(&key("m")).is_none());
    assert_eq!(sessions.acknowledge(&key("m"), 1), Ok(()));
}

#[test]
fn a_group_is_in_use_until_its_closed_sessions_have_released_their_records() {
    let (sessions, first, second) = (ShareSessions::new(10), Arc::new(1), Arc::new(2));
    sessions.begin(&request(0, &[0], &[]), &first).unwrap();
    sessions.begin(&SessionRequest { key: key("n"), ..request(0, &[0], &[]) }, &second).unwrap();
    let by_request = close_session(&sessions);
    drop(sessions.end_all_of(&second));
    assert!(!is_unused(&sessions, "g"));
    assert!(is_unused(&sessions, "other"));
    sessions.begin(&request(0, &[0], &[]), &first).unwrap();
    let by_disconnect = sessions.end_all_of(&first);
    drop(by_request);
    assert!(!is_unused(&sessions, "g"));
    drop(by_disconnect);
    assert!(is_unused(&sessions, "g"));
}

#[test]
fn the_last_release_unloads_a_group_whose_last_connection_has_ended_meanwhile() {
    let (sessions, connection) = (ShareSessions::new(10), Arc::new(()));
    let open = || sessions.begin(&request(0, &[0], &[]), &connection).unwrap();
    let close = || {
        open();
        close_session(&sessions).unwrap()
    };
    let unloads = |session: ClosedSession| {
        let mut is_unloaded = false;
        sessions.released(session, || is_unloaded = true);
        is_unloaded
    };
    let (first, second) = (close(), close());
    assert!(!is_unused(&sessions, "g"));
    assert!(!unloads(first), "another release is still being written");
    assert!(unloads(second));
    assert!(!unloads(close()), "closing only a session does not unload its group");
    let closed = close();
    assert!(!is_unused(&sessions, "g"));
    open();
    assert!(!unloads(closed), "the group has a session again");
}

#[test]
fn a_connection_has_a_group_until_it_ends_whether_the_session_goes_on_or_not() {
    let (sessions, connection) = (ShareSessions::new(10), Arc::new(()));
    assert_eq!(sessions.take_group_of(&connection), None);
    sessions.begin(&request(0, &[0], &[]), &connection).unwrap();
    close_session(&sessions);
    assert_eq!(sessions.take_group_of(&connection).as_deref(), Some("g"));
    assert_eq!(sessions.take_group_of(&connection), None);
}
