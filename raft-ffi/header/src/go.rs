//! Generates the enums and plain structs of the Go package. Field offsets are left to cgo.

use crate::comment::{lines, marked};
use crate::description::{Description, ENUMS, FAMILIES, Kind, RECORDS, pascal, translated};

const OPENING: &str = "\
// NOTE

package raft

/*
#include <raft/unstable/bindings.h>
*/
import \"C\"

import (
	\"time\"
	\"unsafe\"
)
";

/// Returns the Go name of a constant. Both status codes and outcomes are errors in Go.
fn constant(family: &str, name: &str) -> String {
    let prefix = match family {
        "HEALTH" => "Health",
        "OUTCOME" if name == "UNKNOWN" => "ErrOutcome",
        "ERR" | "OUTCOME" => "Err",
        "EVENT" => "Event",
        "PHASE" => "Phase",
        _ => "",
    };
    prefix.to_owned() + &word(name)
}

fn word(name: &str) -> String {
    let name = pascal(name);
    match name.as_str() {
        "Io" => "IO".into(),
        _ => name.strip_suffix("Id").map(|name| format!("{name}ID")).unwrap_or(name),
    }
}

fn comment(indent: &str, text: &[String]) -> String {
    let text = translated(text, |family, name| format!("[{}]", constant(family, name)), word);
    marked(indent, "//", &lines(&text, 4 * indent.len() + 3))
}

pub(crate) fn types(all: &Description) -> String {
    let mut text = OPENING.to_owned();
    for family in FAMILIES.iter().filter(|family| ENUMS.contains(&family.prefix)) {
        let (name, number) = (word(family.name), if family.prefix == "ERR" { "int32" } else { "uint32" });
        text.push_str(&format!("\n{}type {name} {number}\n\nconst (\n", comment("", &[family.comment.into()])));
        for one in all.constants_of(family.prefix) {
            let short = constant(family.prefix, &one.name);
            text.push_str(&comment("\t", &one.comment));
            text.push_str(&format!("\t{short} {name} = C.RAFT_{}_{}\n", family.prefix, one.name));
        }
        text.push_str(")\n");

        let (method, prefix) = if family.prefix == "ERR" || family.prefix == "OUTCOME" {
            ("// Error returns the name.\nfunc (v VALUE) Error()", "\"raft: \" + ")
        } else {
            ("func (v VALUE) String()", "")
        };
        let method = method.replace("VALUE", &name);
        text.push_str(&format!(
            "\n{method} string {{\n\treturn {prefix}C.GoString(C.raft_enum_name(C.RAFT_ENUM_{}, C.int64_t(v)))\n}}\n",
            family.enum_name()
        ));
    }

    for (record, name) in RECORDS {
        let record = all.record(record);
        let mut copies = String::new();
        text.push_str(&format!("\n{}type {name} struct {{\n", comment("", &record.comment)));

        for field in record.shown() {
            let (from, short) = (format!("from.{}", field.name), word(field.name.trim_end_matches("_ms")));
            let (kind, value) = match field.kind {
                Kind::Number(4) => ("uint32".into(), format!("uint32({from})")),
                Kind::Number(_) | Kind::LogTime => ("uint64".into(), format!("uint64({from})")),
                Kind::Signed => ("int".into(), format!("int({from})")),
                Kind::Milliseconds => ("time.Duration".into(), format!("time.Duration({from}) * time.Millisecond")),
                Kind::Flag => ("bool".into(), format!("{from} != 0")),
                Kind::Constant(family) => (word(family.name), format!("{}({from})", word(family.name))),
                Kind::Text => ("string".into(), format!("C.GoString(&{from}[0])")),
                Kind::TextPointer => ("string".into(), format!("C.GoString({from})")),
                Kind::BytesPointer => {
                    ("[]byte".into(), format!("C.GoBytes(unsafe.Pointer({from}), C.int({from}_length))"))
                }
                Kind::Bytes(_) | Kind::Hidden => continue,
            };
            text.push_str(&format!("{}\t{short} {kind}\n", comment("\t", &field.comment)));
            copies.push_str(&format!("\tto.{short} = {value}\n"));
        }

        let function = format!("func new{name}(from *C.raft_{}) (to {name})", record.name);
        text.push_str(&format!("}}\n\n{function} {{\n{copies}\treturn to\n}}\n"));
    }
    text
}
