"""The signatures of passkeys: section 6.5 of the format specification."""
import base64
import hashlib
import json
from typing import Any

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, utils

Message = dict[str, Any]

P256_ORDER = 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551
ALLOW = 1
COMMAND_LIFE_MAX_NS = 300 * 10**9
COMMANDS = ("resolve_approval", "withdraw_approval", "contain", "open_incident", "advance_incident")
PRESENT_AND_VERIFIED = 0x05


def credential_id(registration: Message) -> bytes:
    return registration["passkey"]["credential_id"] if registration["passkey"] else b""


def without(registration: Message, changed_id: bytes, tenant_id: str | None) -> list[Message]:
    if credential_id(registration) != changed_id:
        return [registration]
    tenants = [it for it in registration["tenants"] if tenant_id not in (None, it["tenant_id"])]
    return [{**registration, "tenants": tenants}] if tenants else []


def may_answer(operator_id: str, signer: Message, has_role: bool, command: Message) -> bool:
    action = command["one_of"]
    if action == "resolve_approval" and command[action]["approvers"]:
        groups = signer["groups"] + ([""] if has_role else [])
        own = [it for it in command[action]["approvers"] if it["operator_id"] == operator_id]
        return bool(own) and all(it["group"] in groups and it["subject"] == signer["subject"] for it in own)
    is_refusal = action == "withdraw_approval" or (action == "resolve_approval" and command[action]["verdict"] != ALLOW)
    return has_role or (is_refusal and bool(signer["groups"]))


def may_sign(registration: Message, signed: Message, command: Message, committed_unix_ns: int) -> bool:
    action = command["one_of"]
    if action not in COMMANDS:
        return False
    named = command[action]["target"] if action == "contain" else command[action]
    is_confirmation = action == "resolve_approval" and command[action]["confirmation"]
    return (
        named is not None
        and named["tenant_id"] != "*"
        and any(
            it["tenant_id"] == named["tenant_id"] and (is_confirmation or may_answer(registration["operator_id"], it, not it["confirms_only"], command))
            for it in registration["tenants"]
        )
        and len(signed["signatures"]) == 1
        and signed["expires_unix_ns"] - committed_unix_ns <= COMMAND_LIFE_MAX_NS
    )


def is_signed(passkey: Message, message: bytes, signature: Message) -> bool:
    data, client_data = signature["passkey"]["authenticator_data"], signature["passkey"]["client_data_json"]
    challenge = base64.urlsafe_b64encode(hashlib.sha256(message).digest()).decode().rstrip("=")
    start = f'{{"type":"webauthn.get","challenge":"{challenge}","origin":"{passkey["page_origin"]}"'.encode()
    host = passkey["page_origin"].partition("://")[2].partition(":")[0]
    return (
        not signature["public_key"]
        and len(client_data) <= 1024
        and (
            client_data == start + b"}"
            or client_data.startswith(start + b',"crossOrigin":false')
            or has_members(client_data, challenge, passkey["page_origin"])
        )
        and 37 <= len(data) <= 512
        and data[:32] == hashlib.sha256(host.encode()).digest()
        and data[32] & PRESENT_AND_VERIFIED == PRESENT_AND_VERIFIED
        and is_es256(passkey["public_key"], data + hashlib.sha256(client_data).digest(), signature["signature"])
    )


def has_members(client_data: bytes, challenge: str, page_origin: str) -> bool:
    try:
        pairs = json.loads(client_data.decode(), object_pairs_hook=tuple, parse_constant=refuse_constant)
    except (ValueError, RecursionError):
        return False
    if not isinstance(pairs, tuple):
        return False
    members, names = dict(pairs), [name for name, _ in pairs]
    return (
        all(names.count(name) <= 1 for name in ("type", "challenge", "origin", "crossOrigin", "topOrigin"))
        and (members.get("type"), members.get("challenge"), members.get("origin")) == ("webauthn.get", challenge, page_origin)
        and (members.get("crossOrigin") is None or members["crossOrigin"] is False)
        and members.get("topOrigin") is None
    )


def refuse_constant(name: str) -> None:
    raise ValueError(f"{name} is not JSON")


def is_es256(public_key: bytes, message: bytes, signature: bytes) -> bool:
    r, s = int.from_bytes(signature[:32], "big"), int.from_bytes(signature[32:], "big")
    if len(public_key) != 33 or len(signature) != 64 or s > P256_ORDER // 2:
        return False
    try:
        key = ec.EllipticCurvePublicKey.from_encoded_point(ec.SECP256R1(), public_key)
        key.verify(utils.encode_dss_signature(r, s), message, ec.ECDSA(hashes.SHA256()))
    except (InvalidSignature, ValueError):
        return False
    return True
