//! Verifies bodies whose envelopes are in no topic, such as those of a snapshot.

use geoclaim_common::ClaimCheck;
use tokio::sync::mpsc;

use super::{
    Audit, BodySelection, Finding,
    bodies::{ReservoirSample, SelectedBody, verified},
};

impl Audit {
    /// Verifies those of the `claims` that the settings select; the first ones count as the oldest.
    /// Each claim comes with its place, for messages. `name` says where they are from.
    pub async fn verify_claims(
        &self,
        name: &str,
        mut claims: mpsc::Receiver<(String, ClaimCheck)>,
    ) -> Finding {
        let (mut first, random) = match self.settings.choice {
            BodySelection::Oldest(oldest) => (oldest, 0),
            BodySelection::Sample { oldest, random } => (oldest, random),
            BodySelection::All => (usize::MAX, 0),
        };
        let (chosen, receiver) = mpsc::channel(64);
        // Sending cannot fail: the receiver reads to the end.
        let select = async move {
            let mut chance = ReservoirSample::default();
            while let Some((place, claim)) = claims.recv().await {
                let next = SelectedBody {
                    place,
                    timestamp: None,
                    claim,
                };
                if first > 0 {
                    first -= 1;
                    let _ = chosen.send(next).await;
                } else {
                    chance.offer(next, random);
                }
            }
            for next in chance.kept {
                let _ = chosen.send(next).await;
            }
        };
        let (verified, ()) = tokio::join!(verified(self, receiver), select);
        verified.finding(name)
    }
}
