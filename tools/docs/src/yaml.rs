//! Reads YAML values.

use anyhow::{Context, bail};
use saphyr::Yaml;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

/// Names and their values, in the order of the file.
pub(crate) type Ordered<T> = Vec<(String, T)>;

/// saphyr has no support for serde, so the value goes through JSON.
pub(crate) fn deserialize<T: DeserializeOwned>(yaml: &Yaml<'_>) -> anyhow::Result<T> {
    Ok(serde_json::from_value(to_json(yaml)?)?)
}

fn to_json(yaml: &Yaml<'_>) -> anyhow::Result<Value> {
    Ok(match yaml {
        Yaml::Value(saphyr::Scalar::String(text)) => text.as_ref().into(),
        Yaml::Value(saphyr::Scalar::Integer(number)) => (*number).into(),
        Yaml::Value(saphyr::Scalar::Boolean(flag)) => (*flag).into(),
        Yaml::Sequence(items) => items.iter().map(to_json).collect::<Result<_, _>>()?,
        Yaml::Mapping(_) => {
            let mut object = Map::new();
            for (key, value) in members(yaml)? {
                object.insert(key, to_json(value)?);
            }
            object.into()
        }
        other => bail!("unexpected value {other:?}; put it in quotes"),
    })
}

pub(crate) fn members<'a, 'input>(
    yaml: &'a Yaml<'input>,
) -> anyhow::Result<Ordered<&'a Yaml<'input>>> {
    let mapping = yaml.as_mapping().context("expected a mapping")?;
    mapping.iter().map(|(key, value)| Ok((text(key)?, value))).collect()
}

pub(crate) fn text(yaml: &Yaml<'_>) -> anyhow::Result<String> {
    let text = yaml.as_str().with_context(|| format!("expected a text, found {yaml:?}"))?;
    Ok(text.to_owned())
}
