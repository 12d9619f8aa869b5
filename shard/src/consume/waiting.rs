//! Says why a consumer receives no events yet: its group has not assigned the partitions.

use std::time::Duration;

use geoclaim_common::{
    Fault, Message,
    clock::Stopwatch,
    kafka::{GroupState, group_state},
};

use super::ConsumeStatus;
use crate::{Notice, topics::blocking};

/// Time after which a wait is explained. A group without a killed member takes about three seconds.
const BEFORE_FIRST: Duration = Duration::from_secs(5);

/// Interval of further notices.
const BETWEEN: Duration = Duration::from_secs(10);

/// Gives notices until the group has assigned the partitions.
pub(super) async fn explain(status: &ConsumeStatus) {
    let Some(kafka) = status.connection.place().kafka() else {
        return;
    };

    let waiting = Stopwatch::start();
    let mut next = BEFORE_FIRST;
    while !status.has_joined() {
        if waiting.elapsed() >= next {
            let broker = kafka.clone();
            let group = status.group.clone();
            let state = blocking(move || group_state(&broker, &group)).await;
            let left = kafka.session_timeout().saturating_sub(waiting.elapsed());
            status.notices.give(Notice::WaitingForGroup {
                group: status.group.clone(),
                cause: cause(state, left).as_ref().map(Message::sentence),
            });
            next = waiting.elapsed() + BETWEEN;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }

    // `next` has moved only if a notice has reported the wait.
    if next > BEFORE_FIRST {
        status.notices.give(Notice::JoinedGroup {
            group: status.group.clone(),
            after: waiting.elapsed(),
        });
    }
}

/// Returns why a group waits. `left` is the rest of the session timeout.
fn cause(state: Result<Option<GroupState>, Fault>, left: Duration) -> Option<Message> {
    match state {
        Err(fault) => Some(fault.message),
        Ok(Some(state)) if state.is_rebalancing && !left.is_zero() => Some(message!(
            "if a member was killed, it times out in {} s or less",
            left.as_secs() + 1
        )),
        Ok(Some(GroupState { members, .. })) if members > 1 => {
            Some(message!("its {members} members must join again"))
        }
        Ok(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_killed_member_is_named_as_the_cause() {
        let text = |left| {
            let state = GroupState {
                is_rebalancing: true,
                members: 2,
            };
            let cause = cause(Ok(Some(state)), left);
            let group = "eu".to_owned();
            let cause = cause.as_ref().map(Message::sentence);
            Notice::WaitingForGroup { group, cause }.to_string()
        };
        assert_eq!(
            text(Duration::from_millis(37_400)),
            "waiting for consumer group eu: if a member was killed, it times out in 38 s or less"
        );
        assert!(text(Duration::ZERO).contains("2 members must join again"));
    }
}
