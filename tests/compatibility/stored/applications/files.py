"""A single server with a fixed ID, which compiles and runs the state machine in files.c."""

from __future__ import annotations

import ctypes
import os
import subprocess
from pathlib import Path
from typing import Any

from ..text import abbreviated

RC1_NAMES = ["-Draft_apply_results=raft_results", "-Draft_snapshot_reader_directory=raft_snapshot_reader_folder"]


class Application:
    def __init__(self, config: dict[str, Any]) -> None:
        is_rc1 = "raft_apply_results" not in Path(os.environ["CPATH"], "raft/raft.h").read_text()
        compiler = [os.environ.get("CC", "cc"), "-shared", "-fPIC", *(RC1_NAMES if is_rc1 else [])]
        source = Path(__file__).with_suffix(".c")
        subprocess.run([*compiler, source, "-lraft", "-o", "files.so"], check=True)

        self.library = ctypes.CDLL("./files.so")
        self.new_address = "" if Path(config["data_dir"]).exists() else config["listen"]
        self.call("configure", config["cluster"], config["data_dir"], config["listen"])
        for name, value in config["settings"].items():
            self.call("set", name, str(value))
        Path("state/tables").mkdir(parents=True)

    def call(self, name: str, *arguments: str) -> None:
        function = self.library[f"files_{name}"]
        function.restype = ctypes.c_char_p
        if error := function(*map(str.encode, arguments)):
            raise RuntimeError(error.decode())

    def start(self, group: int, options: dict[str, Any]) -> None:
        self.call("start", self.new_address)

    def write(self, name: str, text: str) -> None:
        self.call("write", f"{name} {text}")

    def read(self, group: int) -> dict[str, Any]:
        self.call("read_barrier")
        files = {str(path): abbreviated(path.read_bytes()) for path in Path("state").rglob("*") if path.is_file()}
        return {"commands": ctypes.c_int.in_dll(self.library, "files_commands").value, **dict(sorted(files.items()))}

    def close(self) -> None:
        self.call("close")
