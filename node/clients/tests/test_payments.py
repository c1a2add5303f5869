"""The handlers of docs/guide/chargebacks.md, with the providers' own libraries. The test makes and signs the events."""

import base64
import datetime
import hmac
import json
import re
import time
from typing import Any

import pytest
import stripe
from conftest import ROOT, catch_up, put

import verdict

STRIPE_SECRET = "whsec_of_a_test"
ADYEN_KEY = "0123456789ABCDEF" * 4
PAGE = (ROOT / "docs/guide/chargebacks.md").read_text()


def read_block(language: str) -> str:
    (block,) = re.findall(rf"^```{language}\n(.*?)^```", PAGE, re.M | re.S)
    return str(block)


@pytest.fixture
def handlers(cluster: Any, monkeypatch: pytest.MonkeyPatch) -> dict[str, Any]:
    """Publishes the page's label with a flow, and returns the names of the page's program."""
    # The demo has the names `payment` and `fraud`, and other tests report `chargeback` as a boolean.
    label = read_block("yaml").replace("label: fraud", "label: disputed").replace("chargeback", "dispute")
    flow = {"flow": "checkout", "label": "disputed", "fields": {"amount": {"type": "int"}}}
    checked = cluster.client.check([{"kind": "label", "name": "disputed", "text": label}])
    cluster.client.change([*checked["changes"], put("flow", "checkout", flow)], "the page on disputes")
    catch_up(cluster.urls, cluster.key)
    monkeypatch.setenv("VERDICT_URL", cluster.urls[0])
    monkeypatch.setenv("VERDICT_API_KEY", cluster.key)
    names: dict[str, Any] = {}
    exec(read_block("python").replace('"payment"', '"checkout"').replace('"chargeback"', '"dispute"'), names)
    return names


def stripe_event(order: str, status: str, reason: str, created: int) -> tuple[bytes, str]:
    dispute = {"id": f"du_{order}", "object": "dispute", "charge": "ch_1", "payment_intent": f"pi_{order}"}
    data = {"object": {**dispute, "status": status, "reason": reason, "created": created}}
    body = json.dumps({"id": "evt_1", "object": "event", "type": "charge.dispute.created", "data": data}).encode()
    now = int(time.time())
    signature = hmac.new(STRIPE_SECRET.encode(), f"{now}.".encode() + body, "sha256").hexdigest()
    return body, f"t={now},v1={signature}"


def adyen_event(order: str, code: str, at: int) -> bytes:
    signed = f"PSP{order}:PAYMENT:Shop:{order}:1000:EUR:{code}:true"
    signature = base64.b64encode(hmac.digest(bytes.fromhex(ADYEN_KEY), signed.encode(), "sha256")).decode()
    zone = datetime.timezone(datetime.timedelta(hours=1))
    item = {
        "additionalData": {"hmacSignature": signature, "chargebackReasonCode": "10.4"},
        "amount": {"currency": "EUR", "value": 1000},
        "eventCode": code,
        "eventDate": datetime.datetime.fromtimestamp(at, zone).isoformat(),
        "merchantAccountCode": "Shop",
        "merchantReference": order,
        "originalReference": "PAYMENT",
        "pspReference": f"PSP{order}",
        "success": "true",
    }
    return json.dumps({"live": "false", "notificationItems": [{"NotificationRequestItem": item}]}).encode()


def test_disputes_label_their_orders_once(
    cluster: Any, handlers: dict[str, Any], caplog: pytest.LogCaptureFixture
) -> None:
    orders = ["stolen", "inquiry", "unhappy", "visa", "notice", "forged"]
    decisions = {order: cluster.client.decide("checkout", {"amount": 10}, request_id=order) for order in orders}
    at = int(time.time()) + 1

    def on_stripe(body: bytes, signature: str) -> None:
        handlers["on_stripe"](body, signature, STRIPE_SECRET, lambda intent: intent.removeprefix("pi_"))

    for status in ["needs_response", "lost"]:
        on_stripe(*stripe_event("stolen", status, "fraudulent", at))
        handlers["on_adyen"](adyen_event("visa", "CHARGEBACK", at), ADYEN_KEY)
    on_stripe(*stripe_event("inquiry", "warning_needs_response", "fraudulent", at))
    on_stripe(*stripe_event("unhappy", "needs_response", "product_unacceptable", at))
    handlers["on_adyen"](adyen_event("notice", "NOTIFICATION_OF_CHARGEBACK", at), ADYEN_KEY)
    on_stripe(*stripe_event("undecided", "needs_response", "fraudulent", at))
    assert "stripe-du_undecided labels nothing" in caplog.text

    body, signature = stripe_event("stolen", "lost", "fraudulent", at)
    with pytest.raises(stripe.SignatureVerificationError):
        on_stripe(body.replace(b"stolen", b"forged"), signature)
    with pytest.raises(ValueError, match="signature"):
        handlers["on_adyen"](adyen_event("visa", "CHARGEBACK", at).replace(b"visa", b"forged"), ADYEN_KEY)

    counts = [len(cluster.client.explain(decisions[order]["decision_id"])["observed"]) for order in orders]
    assert counts == [1, 0, 1, 1, 0, 0]
    positive = cluster.client.search(flow="checkout", label="positive", input=True)
    assert {decision["request_id"] for decision in positive} == {"stolen", "visa"}

    # Any other refusal must reach the provider, which then repeats the event.
    with pytest.raises(verdict.errors.InvalidRequest):
        on_stripe(*stripe_event("inquiry", "lost", "fraudulent", at + 10 * 86_400))
