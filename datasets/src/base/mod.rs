//! Small types that several jobs use, and that know no releases.

pub(crate) mod address;
pub(crate) mod selection;
pub(crate) mod values;

use std::sync::Arc;

use geoclaim_producer::Problem;

/// Function that receives each feature that is not pushed.
pub(crate) type PushProblemHandler = Arc<dyn Fn(&Problem) + Send + Sync>;
