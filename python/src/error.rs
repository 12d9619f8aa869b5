//! Exceptions for the faults of the library. `python/geoclaim/_errors.py` defines their classes.

use std::panic::{AssertUnwindSafe, catch_unwind};

use geoclaim::{Fault, FaultKind, Setting, common::message::unmarked};
use pyo3::{import_exception, prelude::*};

import_exception!(geoclaim._errors, Error);
import_exception!(geoclaim._errors, ConfigurationError);
import_exception!(geoclaim._errors, InputError);
import_exception!(geoclaim._errors, UnavailableError);

/// Returns a text of the library, followed by the arguments for the settings that it is about.
pub(crate) fn with_arguments(text: &str) -> String {
    let (sentence, settings) = Setting::split(text);
    let sentence = unmarked(sentence);
    let argument = |setting: Setting| match setting {
        Setting::IdRule => Some("id=, or id_rule= of push"),
        Setting::MemberIds => Some("id_rule=\"member\""),
        Setting::IdColumns => Some("id="),
        Setting::TableIdRule => Some("table_id="),
        Setting::Crs => Some("crs= of push"),
        Setting::IgnoreCrs => Some("ignore_crs= of push"),
        Setting::Within => Some("bbox="),
        Setting::BodyBytes => Some("max_body= of push"),
        Setting::InlineLimit => Some("inline_limit= of push"),
        Setting::Brokers => Some("brokers="),
        Setting::Topic => Some("topic="),
        Setting::Store => Some("store="),
        Setting::CreateTopic => Some("create_topic="),
        Setting::DeleteMissing => Some("delete_missing="),
        Setting::MaxDelete => Some("max_delete="),
        Setting::MaxChange => Some("max_change="),
        Setting::SchemaChange => Some("allow_schema_change="),
        Setting::AllColumns => Some("all_columns="),
        Setting::RowSecurity => Some("accept_row_security="),
        Setting::Release => Some("release="),
        Setting::ToCrs => Some("to_crs=\"source\""),
        Setting::Replace => Some("replace="),
        Setting::NoBbox => Some("no_bbox="),
        Setting::Resend => Some("resend="),
        Setting::Group => Some("group="),
        Setting::Layer => Some("layer="),
        Setting::UntilEnd => Some("until_end="),
        Setting::Columns => Some("columns="),
        Setting::DropColumns => Some("drop_columns="),
        Setting::InputLayer => Some("input_layer="),
        Setting::Sql => Some("sql="),
        Setting::GeometryColumns => Some("geometry_columns="),
        Setting::InputEncoding => Some("input_encoding="),
        Setting::DecimalMark => Some("decimal_mark="),
        Setting::TextColumns => Some("text_columns="),
        Setting::DownloadBytes => Some("max_download="),
        Setting::AcceptPage => Some("accept_page="),
        Setting::Tables => Some("table= or tables="),
        Setting::AllTables => Some("all_tables="),
        Setting::AddTables => Some("add_tables="),
        Setting::InputSchema => Some("input_schema="),
        Setting::Describe => Some("describe="),
        Setting::Parent => Some("parent="),
        Setting::ExpectFeatures => Some("expect_features="),
        _ => None,
    };
    let arguments: Vec<&str> = settings.into_iter().filter_map(argument).collect();
    match arguments.is_empty() {
        true => sentence,
        false => format!("{sentence} ({})", arguments.join(" or ")),
    }
}

/// Returns the exception for a fault.
pub(crate) fn exception(fault: Fault) -> PyErr {
    let message = with_arguments(&fault.detail);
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
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let cause = text.or(panic.downcast_ref::<&str>().copied());
        let cause = cause.unwrap_or("unknown cause");
        Err(Error::new_err(format!(
            "cannot continue: internal error: {cause}"
        )))
    })
}
