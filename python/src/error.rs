//! Exceptions for the faults of the library. `python/geoclaim/_errors.py` defines their classes.

use std::panic::{AssertUnwindSafe, catch_unwind};

use geoclaim::{Fault, FaultKind, Setting};
use geoclaim_common::ToMessage;
use pyo3::{import_exception, prelude::*};

import_exception!(geoclaim._errors, Error);
import_exception!(geoclaim._errors, ConfigurationError);
import_exception!(geoclaim._errors, InputError);
import_exception!(geoclaim._errors, UnavailableError);

/// Returns how a user of Python changes a setting of the library.
pub(crate) fn argument(setting: Setting) -> Option<String> {
    let argument = match setting {
        Setting::IdRule => "id=, or id_rule= of push",
        Setting::AreaFilter => "aoi_where=",
        Setting::MemberIds => "id_rule=\"member\"",
        Setting::IdColumns => "id=",
        Setting::TableIdRule => "table_id=",
        Setting::Crs => "crs= of push",
        Setting::IgnoreCrs => "ignore_crs= of push",
        Setting::Within => "bbox=",
        Setting::BodyBytes => "max_body= of push, or else --max-body of the program",
        Setting::InlineLimit => "inline_limit= of push",
        Setting::Brokers => "brokers=",
        Setting::Topic => "topic=",
        Setting::Store => "store=",
        Setting::CreateTopic => "create_topic=",
        Setting::DeleteMissing => "delete_missing=",
        Setting::MaxDelete => "max_delete=",
        Setting::Writer => "writer=",
        Setting::MaxChange => "max_change=",
        Setting::SchemaChange => "allow_schema_change=",
        Setting::AllColumns => "all_columns=",
        Setting::RowSecurity => "accept_row_security=",
        Setting::Release => "release=",
        Setting::ToCrs => "to_crs=\"source\"",
        Setting::AcceptExpired => "accept_expired=",
        Setting::Replace => "replace=",
        Setting::NoBbox => "no_bbox=",
        Setting::Resend => "resend=",
        Setting::Group => "group=",
        Setting::Layer => "layer=",
        Setting::UntilEnd => "until_end=",
        Setting::Columns => "columns=",
        Setting::DropColumns => "drop_columns=",
        Setting::InputLayer => "input_layer=",
        Setting::Sql => "sql=",
        Setting::LongEdges => "long_edges=\"cross\"",
        Setting::SuspectEdges => "long_edges=\"suspect\"",
        Setting::GeometryColumns => "geometry_columns=",
        Setting::InputEncoding => "input_encoding=",
        Setting::DecimalMark => "decimal_mark=",
        Setting::TextColumns => "text_columns=",
        Setting::DownloadBytes => "max_download=",
        Setting::AcceptPage => "accept_page=",
        Setting::Tables => "table= or tables=",
        Setting::AllTables => "all_tables=",
        Setting::AddTables => "add_tables=",
        Setting::InputSchema => "input_schema=",
        Setting::Describe => "describe=",
        Setting::Parent => "parent=",
        Setting::ExpectFeatures => "expect_features=",
        _ => return None,
    };
    Some(argument.to_owned())
}

/// Returns the fault for an argument with a wrong value.
pub(crate) fn unusable(argument: &str, cause: impl ToMessage) -> Fault {
    Fault::configuration(message!("cannot use {argument}: {cause}"))
}

/// Returns the exception for a fault.
pub(crate) fn exception(fault: Fault) -> PyErr {
    let message = fault.message.sentence();
    match fault.kind {
        FaultKind::Configuration => ConfigurationError::new_err(message),
        FaultKind::Unavailable => UnavailableError::new_err(message),
        FaultKind::Malformed | FaultKind::TooLarge => InputError::new_err(message),
        _ => Error::new_err(message),
    }
}

/// Returns the exception for input with a bad row, counted from 0.
pub(crate) fn bad_row(message: String, row: Option<u64>) -> PyErr {
    InputError::new_err((message, row))
}

/// Runs `work`, and turns a panic into an exception that `except Exception` catches.
pub(crate) fn guarded<T>(work: impl FnOnce() -> PyResult<T>) -> PyResult<T> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| {
        let cause = panic
            .downcast_ref::<String>()
            .map(String::as_str)
            .or(panic.downcast_ref::<&str>().copied())
            .unwrap_or("unknown cause");
        Err(Error::new_err(format!(
            "cannot continue: internal error: {cause}"
        )))
    })
}
