//! Generates the Python package's enums and plain status fields. The package uses the engine directly instead of the C
//! ABI, so the status structs are read from `raft-proto/src/types/status.rs`.

use crate::comment::{lines, paragraphs};
use crate::description::{Description, FAMILIES, translated};

const ENUMS: [&str; 7] = ["MEMBER", "ROLE", "HEALTH", "CHECK", "DIGEST", "EVENT", "PLACEMENT"];

/// (Rust struct, Python class, function that builds the dict) for each status.
const STATUSES: [(&str, &str, &str); 3] = [
    ("GroupStatus", "GroupState", "of_group"),
    ("ServerStatus", "EngineStatus", "of_engine"),
    ("GroupSummary", "GroupSummary", "of_summary"),
];

/// (Rust type, Python type, conversion expression) for each supported field type. Other types are converted by hand.
const TYPES: [(&str, &str, &str); 16] = [
    ("MemberHealth", "MemberHealth", "FIELD.to_string()"),
    ("Role", "Role", "FIELD.to_string()"),
    ("Term", "int", "FIELD"),
    ("Index", "int", "FIELD"),
    ("Revision", "int", "FIELD"),
    ("u64", "int", "FIELD"),
    ("bool", "bool", "FIELD"),
    ("ServerId", "int", "FIELD.0"),
    ("GroupId", "int", "FIELD.0"),
    ("Identity", "str", "FIELD.to_string()"),
    ("Incarnation", "int", "FIELD.number"),
    ("Option<u64>", "int | None", "FIELD"),
    ("Option<Index>", "int | None", "FIELD"),
    ("Option<ServerId>", "int | None", "FIELD.map(|id| id.0)"),
    ("Option<String>", "str | None", "&FIELD"),
    ("Vec<ServerId>", "tuple[int, ...]", "PyTuple::new(py, FIELD.iter().map(|id| id.0))?"),
];

struct Field {
    name: String,
    python: &'static str,
    value: String,
    comment: Vec<String>,
}

/// Returns the doc comment and the plain fields of the Rust struct `name`.
fn status(source: &str, name: &str) -> (String, Vec<Field>) {
    let (before, after) = source.split_once(&format!("pub struct {name} {{\n")).expect("a status");
    let (body, _) = after.split_once("\n}").expect("the end of the struct");
    let about = before.rsplit("\n\n").next().unwrap_or(before).lines().filter_map(|line| line.strip_prefix("///"));

    let (mut found, mut comment) = (Vec::new(), Vec::new());
    for line in body.lines().map(str::trim) {
        if let Some(text) = line.strip_prefix("///") {
            comment.push(text);
        } else if let Some((name, kind)) = line.strip_prefix("pub ").and_then(|line| line.split_once(": ")) {
            let comment = paragraphs(comment.drain(..)).join(" ").replace(['[', ']'], "").replace("::", ".");
            if let Some((_, python, value)) = TYPES.iter().find(|(rust, ..)| *rust == kind.trim_end_matches(',')) {
                let value = value.replace("FIELD", &format!("status.{name}"));
                found.push(Field { name: name.into(), python, value, comment: vec![comment] });
            }
        }
    }
    (paragraphs(about).join(" "), found)
}

fn attribute(name: &str, comment: &[String]) -> String {
    let text = format!("{name}: {}", comment.join(" "));
    format!("        {}\n", lines(&[text], 12).join("\n            "))
}

/// Generates the `raft_engine._described` module.
pub(crate) fn module(all: &Description, source: &str) -> String {
    let mut text = String::from(
        "\"\"\"Enums and plain fields of the engine. NOTE\"\"\"\n\nfrom __future__ import annotations\n\n\
         import enum\nfrom dataclasses import dataclass\n",
    );

    for family in FAMILIES.iter().filter(|family| ENUMS.contains(&family.prefix)) {
        let (mut attributes, mut values) = (String::new(), String::new());
        for constant in all.constants_of(family.prefix) {
            let comment = translated(&constant.comment, |_, name| format!("`{name}`"), |name| format!("`{name}`"));
            attributes.push_str(&attribute(&constant.name, &comment));
            let value = constant.name.to_lowercase().replace('_', "-");
            values.push_str(&format!("    {} = \"{value}\"\n", constant.name));
        }
        let (name, comment) = (crate::description::pascal(family.name), family.comment);
        text.push_str(&format!(
            "\n\nclass {name}(enum.Enum):\n    \"\"\"{comment}\n\n    Attributes:\n{attributes}    \"\"\"\n\n{values}"
        ));
    }

    for (rust, python, _) in STATUSES {
        let (mut attributes, mut types) = (String::new(), String::new());
        let (about, fields) = status(source, rust);
        for field in fields {
            attributes.push_str(&attribute(&field.name, &field.comment));
            types.push_str(&format!("    {}: {}\n", field.name, field.python));
        }
        text.push_str(&format!(
            "\n\n@dataclass(frozen=True)\nclass {python}:\n    \"\"\"{about}\n\n    \
             Attributes:\n{attributes}    \"\"\"\n\n{types}"
        ));
    }
    text
}

/// Generates the Rust functions that convert each status to a dict.
pub(crate) fn conversions(source: &str) -> String {
    let mut text = String::from(
        "//! Converts plain status fields to dicts. NOTE\n\nuse pyo3::prelude::*;\n\
         use pyo3::types::{PyDict, PyTuple};\n\
         use raft_engine::operator::GroupSummary;\nuse raft_engine::{EngineStatus, GroupStatus};\n",
    );

    for (rust, _, function) in STATUSES {
        let kind = if rust == "ServerStatus" { "EngineStatus" } else { rust };
        text.push_str(&format!(
            "\npub(crate) fn {function}<'py>(py: Python<'py>, status: &{kind}) -> PyResult<Bound<'py, PyDict>> {{\n    \
             let fields = PyDict::new(py);\n"
        ));
        for Field { name, value, .. } in status(source, rust).1 {
            text.push_str(&format!("    fields.set_item(\"{name}\", {value})?;\n"));
        }
        text.push_str("    Ok(fields)\n}\n");
    }
    text
}
