//! Verifies bodies whose envelopes are in no topic, such as those of a snapshot.

use geoclaim_common::ClaimCheck;
use tokio::sync::mpsc;

use super::{
    Audit, BodySelection, Finding,
    bodies::{ReservoirSample, SelectedBody, verify_all},
};

impl Audit {
    /// Verifies those of the `claims` that the settings select; the first ones count as the oldest.
    /// Each claim comes with its position, for messages. `name` says where they are from.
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

        let (sender, receiver) = mpsc::channel(64);
        // Sending cannot fail: the receiver reads to the end.
        let select = async move {
            let mut sample = ReservoirSample::default();
            while let Some((position, claim)) = claims.recv().await {
                let body = SelectedBody {
                    position,
                    timestamp: None,
                    claim,
                };
                if first > 0 {
                    first -= 1;
                    let _ = sender.send(body).await;
                } else {
                    sample.offer(body, random);
                }
            }
            for body in sample.bodies {
                let _ = sender.send(body).await;
            }
        };

        let (verified, ()) = tokio::join!(verify_all(self, receiver), select);
        verified.finding(name)
    }
}
