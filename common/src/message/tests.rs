use std::io;

use super::*;
use crate::{Fault, limits};

fn advice(message: &Message) -> Vec<String> {
    let hints = message.hints().iter();
    hints.map(|hint| hint.advice.to_string()).collect()
}

fn causes(message: &Message) -> Vec<String> {
    message.causes().map(Phrase::to_string).collect()
}

#[test]
fn the_marks_of_a_template_divide_a_message() {
    let name = "ä";

    let message = message!(
        "cannot push {name}: one: {:?}; also: {{two}}; hint: run:\n  a; b; hint: or stop",
        1.5
    );

    assert_eq!(message.action().unwrap().to_string(), "cannot push ä");
    assert_eq!(causes(&message), ["one: 1.5", "{two}"]);
    assert_eq!(advice(&message), ["run", "or stop"]);
    let command = message.hints()[0].command.as_ref().unwrap();
    assert_eq!(command.to_string(), "a; b");
}

#[test]
fn a_message_has_a_form_with_marks_and_a_plain_one() {
    let message = message!("cannot push a: b; also: c; hint: run:\n  d; hint: or e")
        .with_nothing_sent()
        .about(Setting::Store)
        .about(Setting::Topic);

    assert_eq!(
        message.to_string(),
        "cannot push a: b; also: c; nothing was sent; hint: run:\n  d\nhint: or e (setting `store` or `topic`)"
    );
    assert_eq!(
        message.without_settings().sentence(),
        "cannot push a: b; and c; nothing was sent; run:\n  d\nor e"
    );
}

#[test]
fn the_words_of_an_argument_add_no_cause_hint_or_setting() {
    let name = "a: b; also: c; hint: d (setting `store`)";

    let message = message!("cannot read {name}: it says {name}; hint: name {name}");

    assert_eq!(causes(&message), [format!("it says {name}")]);
    assert_eq!(advice(&message), [format!("name {name}")]);
    assert_eq!(message.settings(), []);
    assert_eq!(Message::from(name).hints(), []);
}

#[test]
fn a_fault_keeps_its_hints_and_settings_as_the_cause_of_another() {
    let inner = Fault::malformed(message!("it is large; hint: raise it")).about(Setting::BodyBytes);
    let through_io = io::Error::other(inner.message.clone());

    for outer in [
        message!("cannot read a: {inner}; hint: or stop"),
        message!("cannot read a: {through_io}; hint: or stop"),
    ] {
        assert_eq!(causes(&outer), ["it is large"]);
        assert_eq!(advice(&outer), ["raise it", "or stop"]);
        assert_eq!(outer.settings(), [Setting::BodyBytes]);
    }
}

#[test]
fn a_further_cause_goes_before_all_hints() {
    let first = message!("cannot sweep: a; hint: do a");
    let second = message!("b; hint: do b");

    let joined = message!("{first}; also: {second}");

    assert_eq!(causes(&joined), ["a", "b"]);
    assert_eq!(advice(&joined), ["do b", "do a"]);
}

#[test]
fn advice_with_a_command_keeps_it_when_it_becomes_a_hint() {
    let remedy = message!("convert it:\n  ogr2ogr a b");

    let message = message!("it is XML; hint: {remedy}");

    assert_eq!(advice(&message), ["convert it"]);
    assert!(message.hints()[0].command.is_some());
}

#[test]
fn a_line_for_a_log_cuts_foreign_text_and_keeps_the_whole_remedy() {
    let answer = "é".repeat(10_000);
    let topic = "t".repeat(limits::ERROR_TEXT_BYTES + 1);

    let line =
        message!("cannot write: {answer}, so it stays; hint: run writer {topic} --hand-over")
            .about(Setting::Writer)
            .one_line();

    let cut = "é".repeat(limits::ERROR_TEXT_BYTES / 2);
    assert_eq!(
        line,
        format!(
            "cannot write: {cut}…, so it stays; run writer {topic} --hand-over (setting `writer`)"
        )
    );
}

#[test]
fn a_message_passes_whole_through_json() {
    let message = message!("id 7: a; hint: run:\n  b").about(Setting::Sql);

    assert_eq!(
        Message::from_json(message.to_json().as_bytes()),
        Some(message)
    );
}
