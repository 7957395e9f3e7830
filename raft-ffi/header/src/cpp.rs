//! Generates the enums and plain structs of the C++ API.

use crate::comment::{lines, marked};
use crate::description::{Description, FAMILIES, Family, Kind, translated};

const RECORDS: [(&str, &str); 4] =
    [("member", "member"), ("event", "event"), ("server_info", "server_status"), ("group_info", "group_status")];

const OPENING: &str = "\
/*
 * types.hpp: the enums and plain structs of the C++ API. Included by raft.hpp.
 *
 * SPDX-License-Identifier: Apache-2.0 OR MIT
 * NOTE
 */
#ifndef RAFT_TYPES_HPP
#define RAFT_TYPES_HPP

// Every C++ header includes this one first. The missing file stops the compiler before it reports hundreds of errors.
#if __cplusplus < 201703L
#error \"libraft's C++ API requires C++17: compile with -std=c++17 or later, or use the C API in <raft/raft.h>\"
#include <raft/stopping-because-of-the-error-above>
#endif

#include <raft/admin.h>
#include <raft/snapshot.h>

#include <array>
#include <chrono>
#include <cstdint>
#include <cstring>
#include <string>

namespace raft {
";

fn type_name(family: &Family) -> &'static str {
    if family.name == "status" { "errc" } else { family.name }
}

fn comment(indent: &str, text: &[String]) -> String {
    let constant = |family: &str, name: &str| {
        let family = FAMILIES.iter().find(|known| known.prefix == family);
        family.map_or(String::new(), |family| format!("{}::", type_name(family))) + &name.to_lowercase()
    };
    let text = translated(text, constant, |name| format!("`{name}`"));
    marked(indent, "///", &lines(&text, indent.len() + 4))
}

pub(crate) fn types(all: &Description) -> String {
    let mut text = OPENING.to_owned();
    let mut names = String::from("\n/// Returns the name of a value, such as \"leader\".\n");

    // The simulator's enum is declared in the simulator header.
    for family in FAMILIES.iter().filter(|family| family.prefix != "DIFFERENCE") {
        let (name, number) =
            (type_name(family), if family.name == "status" { "std::int32_t" } else { "std::uint32_t" });
        text.push_str(&format!("\n{}enum class {name} : {number} {{\n", comment("", &[family.comment.into()])));
        if number == "std::uint32_t" && all.constants_of(family.prefix).all(|constant| constant.value != 0) {
            text.push_str("    none = 0,\n");
        }
        for constant in all.constants_of(family.prefix) {
            let (short, long) = (constant.name.to_lowercase(), format!("RAFT_{}_{}", family.prefix, constant.name));
            text.push_str(&format!("{}    {short} = {long},\n", comment("    ", &constant.comment)));
        }
        text.push_str("};\n");

        let call = format!("raft_enum_name(RAFT_ENUM_{}, static_cast<{number}>(value))", family.enum_name());
        names.push_str(&format!("inline const char *name({name} value) {{ return {call}; }}\n"));
    }
    text.push_str(&names);

    for (record, name) in RECORDS {
        let record = all.record(record);
        let mut copies = String::new();
        text.push_str(&format!("\n{}struct {name} {{\n", comment("", &record.comment)));

        for field in record.shown() {
            let (from, short) = (format!("from.{}", field.name), field.name.trim_end_matches("_ms"));
            let (kind, zero, value) = match field.kind {
                Kind::Number(4) => ("std::uint32_t".into(), " = 0", from),
                Kind::Number(_) => ("std::uint64_t".into(), " = 0", from),
                Kind::Signed => ("std::int32_t".into(), " = 0", from),
                Kind::LogTime => ("std::chrono::nanoseconds".into(), "{}", format!("std::chrono::nanoseconds({from})")),
                Kind::Milliseconds => {
                    ("std::chrono::milliseconds".into(), "{}", format!("std::chrono::milliseconds({from})"))
                }
                Kind::Flag => ("bool".into(), " = false", format!("{from} != 0")),
                Kind::Constant(family) => {
                    let family = type_name(family);
                    (format!("raft::{family}"), "{}", format!("static_cast<raft::{family}>({from})"))
                }
                Kind::Text | Kind::TextPointer => ("std::string".into(), " = {}", from),
                Kind::BytesPointer => {
                    let bytes = format!("std::string(reinterpret_cast<const char *>({from}), {from}_length)");
                    ("std::string".into(), " = {}", bytes)
                }
                Kind::Bytes(count) => {
                    copies.push_str(&format!("    std::memcpy(to.{short}.data(), {from}, sizeof {from});\n"));
                    text.push_str(&comment("    ", &field.comment));
                    text.push_str(&format!("    std::array<std::uint8_t, {count}> {short}{{}};\n"));
                    continue;
                }
                Kind::Hidden => continue,
            };
            text.push_str(&format!("{}    {kind} {short}{zero};\n", comment("    ", &field.comment)));
            copies.push_str(&format!("    to.{short} = {value};\n"));
        }

        text.push_str(&format!("}};\n\ninline {name} from_c(const raft_{} &from) {{\n    {name} to;\n", record.name));
        text.push_str(&format!("{copies}    return to;\n}}\n"));
    }

    text + "\n} // namespace raft\n\n#endif // RAFT_TYPES_HPP\n"
}
