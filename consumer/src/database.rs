//! What the crate `geoclaim-copies` shares with the sinks: the names of tables, and the connection,
//! the spatial index and the bounds of a layer in a GeoPackage.

pub use crate::sink::{
    attributes::quoted,
    tables::{LayerTables, PeerColumns},
};

#[cfg(feature = "gpkg")]
#[allow(missing_docs, reason = "the modules are those of the sink")]
pub mod gpkg {
    pub mod bounds {
        pub use crate::sink::gpkg::bounds::{extend, fit};
    }

    pub mod boxes {
        pub use crate::sink::gpkg::boxes::{Edges, joined};
    }

    pub mod check {
        pub use crate::sink::gpkg::check::{index_flaw, other_srs};
    }

    pub mod connection {
        pub use crate::sink::gpkg::connection::{LayerConnection, layer_names};
    }

    pub mod declaration {
        pub use crate::sink::gpkg::declaration::{edit_schema, token_bytes, without_triggers};
    }

    pub mod functions {
        pub use crate::sink::gpkg::functions::register;
    }

    pub mod index {
        pub use crate::sink::gpkg::index::{
            IndexCells, create, create_of, exists, migrate, remove,
        };
    }

    pub mod row {
        pub use crate::sink::gpkg::row::full;
    }

    pub mod schema {
        pub use crate::sink::gpkg::schema::{CATALOGS, forget_layer, is_our_layer, prepare_file};
    }
}
