//! A description in the metadata of a Parquet file: in the keys that GDAL reads, and whole in one of geoclaim.

use serde_json::{Map, Value, json};

use super::{About, ColumnDescription, TableDescription, documents::GDAL_KEYS};

const OF_FILE: &str = "gdal:metadata";
const OF_COLUMNS: &str = "gdal:schema";
const OWN: &str = "geoclaim:description";

impl TableDescription {
    /// Returns the keys and values for a file.
    pub fn parquet_metadata(&self) -> Vec<(String, String)> {
        let about = self.full_about();
        let texts = GDAL_KEYS.iter().zip(about.texts());
        let texts = texts.filter(|it| !it.1.is_empty());
        let texts = Map::from_iter(texts.map(|(keys, text)| (keys[0].to_owned(), json!(text))));
        let column = |(name, it): (&String, &ColumnDescription)| {
            let about = json!({"alternative_name": it.alias, "comment": it.comment});
            (name.clone(), about)
        };
        let columns = Map::from_iter(self.columns.iter().map(column));
        let whole = Self {
            about: about.clone(),
            documents: Vec::new(),
            ..self.clone()
        };
        let all = [
            (OF_FILE, texts.is_empty(), json!({"": texts})),
            (OF_COLUMNS, columns.is_empty(), json!({"columns": columns})),
            (OWN, whole.is_empty(), json!(whole)),
        ];
        let all = all.into_iter().filter(|it| !it.1);
        all.map(|it| (it.0.to_owned(), it.2.to_string())).collect()
    }

    /// Reads the metadata of a file. `value_of` returns the value of a key.
    pub fn of_parquet<'a>(value_of: impl Fn(&str) -> Option<&'a str>) -> Self {
        if let Some(own) = value_of(OWN).and_then(|it| serde_json::from_str(it).ok()) {
            return own;
        }
        let [of_file, of_columns] = [OF_FILE, OF_COLUMNS].map(|key| {
            let parsed = value_of(key).and_then(|it| serde_json::from_str::<Value>(it).ok());
            parsed.unwrap_or_default()
        });
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let about = About::of(GDAL_KEYS.map(|keys| {
            let find = |key: &&str| {
                let of_gdal = of_file[""][key].as_str();
                of_gdal.or_else(|| value_of(&key.to_lowercase()))
            };
            keys.iter().find_map(find).unwrap_or_default().to_owned()
        }));
        let columns = of_columns["columns"].as_object().into_iter().flatten();
        let columns = columns.map(|(name, it)| {
            let column = ColumnDescription {
                alias: text(&it["alternative_name"]),
                comment: text(&it["comment"]),
                ..ColumnDescription::default()
            };
            (name.clone(), column)
        });
        Self {
            about,
            columns: columns
                .filter(|it| it.1 != ColumnDescription::default())
                .collect(),
            ..Self::default()
        }
    }
}
