//! Small types that several jobs use, and that know neither snapshots nor releases.

pub(crate) mod areas_file;
pub(crate) mod new_feature;
pub(crate) mod table_rows;

use std::sync::Arc;

use geoclaim_producer::Problem;

/// Function that receives each feature that is not published.
pub(crate) type ProblemHandler = Arc<dyn Fn(&Problem) + Send + Sync>;
