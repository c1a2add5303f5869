"""The check of a webhook's signature."""

from collections.abc import Mapping
from typing import Any

import standardwebhooks

from verdict.errors import WebhookInvalid


def verify_webhook(secret: str, body: bytes, headers: Mapping[str, str]) -> dict[str, Any]:
    """Returns the event of a signed body. Pass the bytes as they came. An event can repeat, under one `webhook-id`."""
    try:
        return dict(standardwebhooks.Webhook(secret.strip()).verify(body, dict(headers)))
    except standardwebhooks.WebhookVerificationError as error:
        raise WebhookInvalid(str(error)) from error
