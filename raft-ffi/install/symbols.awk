# Reads headers, and writes the linker's version script: their functions, each with the version in which it came.
# That is 1.0, unless a line of the function's comment begins with "Since 1.1." (or another version).
# What is not frozen has the version of this very release, so that the loader refuses a program of another one.

function number(version,    parts) {
    split(version, parts, ".")
    return parts[1] * 1000 + parts[2]
}

BEGIN { since = "1.0" }
/^$/ { since = "1.0" }

/^(\/\*\*| \*) Since [0-9]+\.[0-9]+\./ {
    match($0, /[0-9]+\.[0-9]+/)
    since = substr($0, RSTART, RLENGTH)
}

/^[a-z].*[ *]raft_[a-z0-9_]+\(/ && !/^typedef/ {
    match($0, /raft_[a-z0-9_]+\(/)
    line = "        " substr($0, RSTART, RLENGTH - 1) ";\n"
    if (FILENAME ~ /^unstable/) unstable = unstable line
    else functions[since] = functions[since] line
}

# The versions in ascending order. Each one continues the version before it.
END {
    for (;;) {
        next_version = ""
        for (version in functions)
            if (number(version) > number(last) && (next_version == "" || number(version) < number(next_version)))
                next_version = version
        if (next_version == "") break
        printf "LIBRAFT_%s {\n    global:\n%s", next_version, functions[next_version]
        print (last == "" ? "    local:\n        *;\n};" : "} LIBRAFT_" last ";")
        last = next_version
    }
    gsub(/[^0-9A-Za-z.]/, "_", release)
    if (unstable != "") printf "LIBRAFT_UNSTABLE_%s {\n    global:\n%s};\n", release, unstable
}
