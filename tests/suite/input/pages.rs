//! Input that is only a part of the dataset deletes nothing.

use super::*;

fn with_five() -> Site {
    let site = Site::local();
    site.run(0, "publish -", &points(0..5).join("\n"));
    site
}

#[test]
fn one_page_of_an_answer_deletes_nothing() {
    let site = with_five();
    for (before, after) in [
        (r#""properties":{"exceededTransferLimit":true},"#, ""),
        ("", r#","exceededTransferLimit":true"#),
        ("", r#","numberMatched":5,"numberReturned":2"#),
        (r#""totalFeatures":5,"#, ""),
        ("", r#","links":[{"rel":"next","href":"?offset=2"}]"#),
    ] {
        write(&site, "page.json", collection(before, &points(0..2), after));
        let run = site.run(1, "publish page.json --delete-missing", "");
        assert_says(&run, &["cannot publish the input: page.json is one page"]);
        let run = site.run(0, "publish page.json", "");
        assert_says(&run, &["warning: page.json is one page"]);
    }
    assert_eq!(copied(&site).len(), 5);
}

#[test]
fn all_pages_together_are_the_dataset() {
    let site = with_five();
    let total = r#","numberMatched":3"#;
    write(&site, "1.json", collection("", &points(0..2), total));
    write(&site, "2.json", collection("", &points(2..3), total));
    site.run(1, "publish 1.json 1.json --delete-missing", "");
    let run = site.run(0, "publish 2.json 1.json --delete-missing", "");
    assert!(!run.stderr.contains("page"), "{}", run.stderr);
    assert_eq!(copied(&site), ["0", "1", "2"]);

    let first = collection(r#""exceededTransferLimit":true,"#, &points(0..1), "");
    let joined = first + &collection("", &points(1..2), "");
    site.run(0, "publish - --delete-missing", &joined);
    assert_eq!(copied(&site), ["0", "1"]);
}

#[test]
fn an_error_of_a_server_is_named_with_its_message() {
    let site = with_five();
    write(&site, "first.json", collection("", &points(0..2), ""));
    for (code, text, words) in [
        (
            1,
            r#"{"error":{"code":498,"message":"Invalid token"}}"#,
            "error of a server, not GeoJSON: Invalid token",
        ),
        (
            1,
            r#"{"type":"about:blank","title":"Too many requests"}"#,
            "Too many requests",
        ),
        (
            1,
            r#"{"type":"FeatureCollection","features":[],"error":{"message":"timeout"}}"#,
            "timeout",
        ),
        (
            2,
            "<!DOCTYPE html>\n<html><title>502 Bad Gateway</title></html>",
            "(HTML): \"502 Bad Gateway\"\nhint: check the download",
        ),
        (
            2,
            "<?xml version=\"1.0\"?><ows:ExceptionReport><a>No layer</a>",
            "server's error: \"No layer\"",
        ),
    ] {
        write(&site, "second.json", text);
        let run = site.run(code, "publish first.json second.json --delete-missing", "");
        assert_says(&run, &[words]);
    }
    assert_eq!(copied(&site).len(), 5);
}

#[test]
fn a_file_of_another_table_is_not_the_last_page() {
    let site = with_five();
    write(
        &site,
        "1.json",
        collection(r#""exceededTransferLimit":true,"#, &points(0..2), ""),
    );
    write(
        &site,
        "rivers.json",
        collection("", &points(9..10), "").replace("{}", r#"{"flow":1}"#),
    );
    assert_says(
        &site.run(1, "publish 1.json rivers.json --delete-missing", ""),
        &["1.json is one page"],
    );
}

#[test]
fn a_pattern_leaves_out_no_data_and_takes_no_unfinished_files() {
    let site = Site::local();
    write(&site, "all/a.json", &points(0..1)[0]);
    write(&site, "all/_b.json", &points(1..2)[0]);
    write(&site, "all/_SUCCESS", "");
    assert_says(&site.run(0, "publish all/*", ""), &["2 added"]);
    write(&site, "all/_temporary/a.json", &points(0..1)[0]);
    assert_says(
        &site.run(2, "publish all/**/*.json", ""),
        &["its writer has not finished"],
    );
}
