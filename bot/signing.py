"""Signs tokens and links. A signature is valid only for the purpose that it was made for."""

import hashlib
import hmac

from itsdangerous import URLSafeSerializer


def create_serializer(key: bytes, purpose: str) -> URLSafeSerializer:
    """Create the serializer for signed tokens. Their content is not encrypted."""
    return URLSafeSerializer(key, salt=purpose, signer_kwargs={"digest_method": hashlib.sha256})


def sign(key: bytes, purpose: str, text: str) -> str:
    """Return a signature of 32 hex digits.

    A token would not fit into the 64 characters of a Telegram deep link:
    https://core.telegram.org/bots/features#deep-linking
    """
    return hmac.digest(key, f"{purpose} {text}".encode(), "sha256")[:16].hex()


def is_signed(key: bytes, purpose: str, text: str, signature: str) -> bool:
    """Verify a signature that ``sign`` made for the same purpose, in constant time."""
    return hmac.compare_digest(signature.encode(), sign(key, purpose, text).encode())
