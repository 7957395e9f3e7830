"""Addresses, settings and credential files work as ordinary tools write them, or get a message that names the cause."""

import json
import shutil
import subprocess

import pytest
import raft_engine
from cluster import SECONDS, until
from raft_engine import ConfigError
from support import members_of, open_leader, open_node

URI = "raft://shop/1"


def test_spaces_around_an_address_are_not_stored_and_a_url_is_refused(cluster):
    address = members_of(cluster, 1)[0].address
    node = open_node(cluster, members=[raft_engine.Member(1, f" {address}\n")])
    node.propose(b"a", SECONDS)
    assert [member.address for member in node.status().members] == [address]

    with pytest.raises(raft_engine.RequestError, match="without a scheme"):
        node.change_members([raft_engine.SetAddress(1, f"tcp://{address}")], SECONDS)
    node.change_members([raft_engine.SetAddress(1, " localhost:7 ")], SECONDS)
    assert [member.address for member in node.status().members] == ["localhost:7"]


def test_a_server_says_why_it_cannot_reach_a_member(cluster):
    node = open_node(cluster, members=members_of(cluster, 2))
    until(lambda: "no process is listening" in str(node.status().not_bootstrapped), "the reason")


def test_a_setting_can_be_a_bool_as_yaml_reads_it(cluster):
    node = open_leader(cluster, balance_leaders=False, consistency_check_interval_ms=False, forwarding=True)
    node.propose(b"a", SECONDS)
    with pytest.raises(ConfigError, match="name has no value"):
        open_node(cluster, name=None)


def run(directory, line, **options):
    return subprocess.run(line.split(), cwd=directory, check=True, capture_output=True, text=True, **options).stdout


def openssl(directory, key="ec -pkeyopt ec_paramgen_curve:P-256", sign="", uri=URI):
    new = "openssl req -x509 -nodes -newkey"
    run(directory, f"{new} ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN=root -keyout root.key -out ca.pem")
    run(directory, f"{new} rsa:2048 -subj /CN=middle -CA ca.pem -CAkey root.key -keyout middle.key -out middle.pem")
    own = f"-addext subjectAltName=URI:{uri} " + (sign or "-addext basicConstraints=CA:FALSE")
    run(directory, f"{new} {key} -subj /CN=1 -CA middle.pem -CAkey middle.key {own} -keyout own.key -out own.pem")
    run(directory, "openssl x509 -text -in own.pem -out described.pem")
    return [(directory / name).read_text() for name in ("ca.pem", "described.pem", "middle.pem", "own.key")]


def cfssl(directory):
    if "Version: 1.2." in run(directory, "cfssl version"):
        pytest.skip("this cfssl cannot issue a certificate with a URI")

    def request(line, **fields):
        return json.loads(run(directory, f"cfssl gencert {line} -", input=json.dumps(fields)))

    root = request("-initca", CN="root")
    (directory / "ca.pem").write_text(root["cert"])
    (directory / "ca.key").write_text(root["key"])
    own = request("-ca ca.pem -ca-key ca.key", CN="1", hosts=[URI])
    return root["cert"], own["cert"], root["cert"], own["key"]


def keytool(directory):
    def tool(line):
        return run(directory, f"keytool -keystore store.p12 -storepass password {line}")

    tool("-genkeypair -keyalg EC -alias ca -dname CN=root -ext bc:c")
    tool(f"-genkeypair -keyalg RSA -keysize 2048 -alias own -dname CN=1 -signer ca -ext san=uri:{URI}")
    key = run(directory, "openssl pkcs12 -in store.p12 -passin pass:password -nocerts -nodes")
    key = key[key.index("friendlyName: own") :]
    return tool("-exportcert -rfc -alias ca"), tool("-list -rfc -alias own"), "", key


SAVED = {
    "unchanged": str.encode,
    "CRLF": lambda text: text.replace("\r", "").replace("\n", "\r\n").encode(),
    "byte order mark": lambda text: text.encode("utf-8-sig"),
    "no final newline": lambda text: text.rstrip().encode(),
}


def open_server(directory, files, save=str.encode):
    authority, own, intermediates, key = map(save, files)
    settings = {"tls_ca": authority, "tls_certificate": own + intermediates, "tls_key": key}
    for name, contents in settings.items():
        (directory / name).write_bytes(contents)
    paths = {name: directory / name for name in settings}
    return raft_engine.Server(cluster="shop", id=1, data_dir=directory / "data", listen="127.0.0.1:0", settings=paths)


def need(*programs):
    if missing := [program for program in programs if not shutil.which(program)]:
        pytest.skip(f"{missing[0]} is not installed")


@pytest.mark.parametrize("tool", [openssl, cfssl, keytool])
def test_a_chain_works_however_it_is_saved(cluster, tool):
    need("openssl", tool.__name__)
    files = tool(cluster.directory)
    for name, save in SAVED.items():
        with open_server(cluster.directory, files, save) as server:
            assert "raft_certificate_expiry_timestamp_seconds{" in server.metrics(), name

    with pytest.raises(ConfigError, match="UTF-16"):
        open_server(cluster.directory, files, lambda text: text.encode("utf-16"))


@pytest.mark.parametrize(
    ("options", "cause"),
    [
        ({"key": "ec -pkeyopt ec_paramgen_curve:P-521"}, "unsupported type"),
        ({"key": "rsa:1024"}, "unsupported type"),
        ({"sign": "-sha1 -addext basicConstraints=CA:FALSE"}, "unsupported algorithm"),
        ({"sign": "-addext basicConstraints=CA:TRUE"}, "that of an authority"),
        ({"sign": "-addext basicConstraints=CA:FALSE -addext extendedKeyUsage=serverAuth"}, "extended key usage"),
    ],
)
def test_an_unsupported_certificate_is_explained(cluster, options, cause):
    need("openssl")
    with pytest.raises(ConfigError, match=cause):
        open_server(cluster.directory, openssl(cluster.directory, **options))


def test_an_encrypted_key_is_explained(cluster):
    need("openssl")
    *certificates, _ = openssl(cluster.directory)
    for form in ("pkcs8 -topk8", "ec -aes128"):
        key = run(cluster.directory, f"openssl {form} -in own.key -passout pass:abcd")
        with pytest.raises(ConfigError, match="the key is encrypted"):
            open_server(cluster.directory, [*certificates, key])
