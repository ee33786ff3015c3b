"""Verifies a request with the library of Standard Webhooks. The arguments are the secret, the head and the body."""

import sys

from standardwebhooks import Webhook, WebhookVerificationError

secret, head, body = sys.argv[1:]
headers = dict(line.split(": ", 1) for line in head.splitlines() if ": " in line)
try:
    Webhook(secret).verify(body, headers, json_parse=False)
    print("valid")
except WebhookVerificationError:
    print("invalid")
