//! Finds the name and the EPSG code of a CRS, however a writer spells them.

use serde_json::Value;

/// Other codes of Web Mercator, from the time before it had its own.
pub(crate) const WEB_MERCATOR: [&str; 4] = ["102100", "102113", "900913", "41001"];

/// Returns the name in the value of a `crs` member, or in PROJJSON. Returns `None` for null.
///
/// The name of a value that is not understood is its JSON text.
///
/// ```
/// use geoclaim_geometry::geojson::crs_name;
///
/// let old = br#"{"type":"EPSG","properties":{"code":"25832"}}"#;
/// assert_eq!(crs_name(old).as_deref(), Some("EPSG:25832"));
/// ```
pub fn crs_name(value: &[u8]) -> Option<String> {
    let parsed = serde_json::from_slice::<Value>(value).ok();
    if parsed.as_ref().is_some_and(Value::is_null) {
        return None;
    }
    let name = parsed.as_ref().and_then(name_of);
    Some(name.unwrap_or_else(|| String::from_utf8_lossy(value).into_owned()))
}

fn name_of(crs: &Value) -> Option<String> {
    let properties = &crs["properties"];
    let ids = [&crs["id"], &crs["ids"][0]];
    if let Some(name) = ids.into_iter().find_map(name_of_id) {
        return Some(name);
    }
    let names = [crs, &properties["name"], &properties["urn"], &crs["wkt"]];
    if let Some(name) = names.into_iter().find_map(text) {
        return Some(name);
    }
    let codes = [&properties["code"], &crs["latestWkid"], &crs["wkid"]];
    if let Some(code) = codes.into_iter().find_map(text) {
        return Some(format!("EPSG:{code}"));
    }

    text(&properties["href"])
        // The first component of a compound CRS is the horizontal one.
        .or_else(|| name_of(crs.get("components")?.get(0)?))
        .or_else(|| name_of(crs.get("source_crs")?))
        .or_else(|| name_of_definition(crs))
}

/// Returns an `id` of PROJJSON in the form `EPSG:2056`.
fn name_of_id(id: &Value) -> Option<String> {
    let authority = text(&id["authority"])?;
    let code = text(&id["code"])?;
    Some(format!("{authority}:{code}"))
}

/// Returns the name of a CRS that PROJJSON defines without a code. The name says so, because a
/// definition can differ from the registered CRS of the same name, as in its unit.
fn name_of_definition(crs: &Value) -> Option<String> {
    let name = text(&crs["name"])?;
    if crs["type"] == "GeographicCRS" && name.starts_with("WGS 84") {
        Some("OGC:CRS84".to_owned())
    } else {
        Some(format!("{name} (without a code)"))
    }
}

fn text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        _ => None,
    }
}

/// Returns the EPSG code in a name, URN, URL or WKT. Of two codes, the first is the horizontal one.
pub(super) fn epsg_code(name: &str) -> Option<u16> {
    let name = name.trim().to_ascii_uppercase();
    if name.contains('[') && name.ends_with(']') {
        return code_in_wkt(&name);
    }

    let words: Vec<&str> = name
        .split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '.')
        .filter(|word| !word.is_empty())
        .collect();
    let last = *words.last()?;
    if WEB_MERCATOR.contains(&last) {
        return Some(3857);
    }
    match last {
        "CRS83" => return Some(4269),
        "CRS27" => return Some(4267),
        _ => {}
    }

    let authority = words
        .iter()
        .position(|word| word.starts_with("EPSG") || *word == "SRID");
    let rest = match authority {
        Some(at) => &words[at..],
        None if words.len() == 1 => &words[..],
        None => return None,
    };
    // The version of the registry, such as 0 or 9.8.15, can precede the code.
    let mut codes = rest.iter().filter_map(|word| {
        let number = word.strip_prefix("EPSG").unwrap_or(word).parse::<u32>();
        number.ok().filter(|code| *code >= 1024 || *word == last)
    });
    codes.next()?.try_into().ok()
}

/// Returns the code of the whole CRS, and not that of its datum or unit.
fn code_in_wkt(wkt: &str) -> Option<u16> {
    let is_compound = wkt.starts_with("COMP");
    let mut depth = 0_i32;
    let mut of_first_part = None;

    // Every second piece is the content of a quoted text.
    let mut pieces = wkt.split('"').enumerate().peekable();
    while let Some((index, piece)) = pieces.next() {
        if index % 2 == 0 {
            depth += piece.matches('[').count() as i32 - piece.matches(']').count() as i32;
        } else if piece == "EPSG" {
            // WKT 2 writes the code as a number, and WKT 1 as the next text.
            let code = pieces
                .clone()
                .take(2)
                .flat_map(|(_, next)| next.split([',', ']']))
                .find_map(|field| field.trim().parse().ok());
            match depth {
                2 => return code,
                3 if is_compound => of_first_part = of_first_part.or(code),
                _ => {}
            }
        }
    }
    of_first_part
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_spelling_gives_the_code_of_the_horizontal_system() {
        for name in [
            "EPSG:25832",
            "epsg::25832",
            "EPSG 25832",
            "EPSG25832",
            "25832",
            "srid:25832",
            "+init=epsg:25832",
            "EPSG:25832+7837",
            "urn:ogc:def:crs:EPSG:6.6:25832",
            "urn:ogc:def:crs,crs:EPSG::25832,crs:EPSG::7837",
            "http://www.opengis.net/def/crs/EPSG/0/25832",
            "http://www.opengis.net/gml/srs/epsg.xml#25832",
            "https://spatialreference.org/ref/epsg/25832/proj4/",
            r#"PROJCS["x",GEOGCS["y",AUTHORITY["EPSG","4258"]],AUTHORITY["EPSG","25832"]]"#,
            r#"COMPOUNDCRS["[",PROJCRS["x",ID["EPSG",25832]],VERTCRS["z",ID["EPSG",7837]]]"#,
        ] {
            assert_eq!(epsg_code(name), Some(25832), "{name}");
        }

        for name in ["EPSG:102100", "ESRI:102100", "urn:ogc:def:crs:EPSG::900913"] {
            assert_eq!(epsg_code(name), Some(3857), "{name}");
        }

        for name in [
            "ESRI:54009",
            "EPSG:102033",
            "UTM 32",
            "",
            r#"PROJCS["x",GEOGCS["y",AUTHORITY["EPSG","4258"]]]"#,
        ] {
            assert_eq!(epsg_code(name), None, "{name}");
        }
    }

    #[test]
    fn each_form_of_the_member_has_a_name() {
        for value in [
            r#""EPSG:2056""#,
            r#"{"type":"name","properties":{"name":"EPSG:2056"}}"#,
            r#"{"type":"EPSG","properties":{"code":2056}}"#,
            r#"{"wkid":102100,"latestWkid":2056}"#,
            r#"{"type":"CompoundCRS","components":[{"id":{"authority":"EPSG","code":2056}}]}"#,
            r#"{"type":"BoundCRS","source_crs":{"id":{"authority":"EPSG","code":2056}}}"#,
        ] {
            assert_eq!(crs_name(value.as_bytes()).unwrap(), "EPSG:2056", "{value}");
        }
        assert_eq!(crs_name(b"null"), None);
        assert_eq!(crs_name(b"{}").unwrap(), "{}");
    }
}
