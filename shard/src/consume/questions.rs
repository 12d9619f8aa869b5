//! Passes the question whether a copy has caught up from any task to its job, and the answer back.

use geoclaim_common::{Fault, FaultKind};
use tokio::sync::watch;

/// The questions to one job. They are only counted, because a later answer holds for earlier questions.
#[derive(Clone, Debug, Default)]
pub(super) struct CatchUpQuestions(watch::Sender<QuestionCounts>);

#[derive(Debug, Default)]
struct QuestionCounts {
    asked: u64,
    answered: u64,
    /// Why the last answer was no.
    fault: Option<Fault>,
    has_ended: bool,
}

/// Ends all questions when it is dropped with its job.
#[derive(Debug)]
pub(super) struct QuestionsEnd(pub(super) CatchUpQuestions);

impl Drop for QuestionsEnd {
    fn drop(&mut self) {
        self.0.0.send_modify(|counts| counts.has_ended = true);
    }
}

impl CatchUpQuestions {
    /// Asks, and waits for the answer.
    pub(super) async fn ask(&self) -> Result<(), Fault> {
        let mut number = 0;
        self.0.send_modify(|counts| {
            counts.asked += 1;
            number = counts.asked;
        });

        let mut counts = self.0.subscribe();
        match counts
            .wait_for(|counts| counts.answered >= number || counts.has_ended)
            .await
        {
            Ok(counts) if counts.answered >= number => counts.fault.clone().map_or(Ok(()), Err),
            _ => Err(Fault::new(
                FaultKind::Fenced,
                message!(
                    "cannot wait for the copy: its job has ended; hint: see the result of the job"
                ),
            )),
        }
    }

    /// Waits for an open question. Returns the number of the latest one.
    pub(super) async fn next(&self) -> u64 {
        self.0
            .subscribe()
            .wait_for(|counts| counts.asked > counts.answered)
            .await
            .map_or(0, |counts| counts.asked)
    }

    /// Answers the questions up to a number.
    pub(super) fn answer(&self, number: u64, answer: Result<(), Fault>) {
        self.0.send_modify(|counts| {
            counts.answered = number;
            counts.fault = answer.err();
        });
    }
}
