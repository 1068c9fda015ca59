"""Submits and takes a batch with the generated client. Arguments: the peer's URL and a token."""

import base64
import io
import sys

from generated import AuthenticatedClient, models
from generated.api.default import get_transaction_body, submit, submit_many, take
from generated.types import File

BODY = bytes(range(256))

url, token = sys.argv[1:]
client = AuthenticatedClient(base_url=url, token=token, httpx_args={"trust_env": False})

submitted = submit.sync(client=client, body=File(io.BytesIO(BODY)), register="orders", header=["kind:new"])
assert isinstance(submitted, models.Submitted), submitted

batch = take.sync("billing", client=client, register=["orders"], wait=30_000)
assert isinstance(batch, models.Batch), batch
[event] = batch.events
assert isinstance(event, models.TransactionEvent), event
assert (event.id, base64.b64decode(event.body), event.attempt) == (submitted.id, BODY, 1), event
assert event.headers["kind"] == "new", event
assert take.sync("billing", client=client, register=["orders"], done=batch.batch, max_=0).acknowledged
assert get_transaction_body.sync(event.id, client=client).payload.read() == BODY

items = [models.SubmitManyBodySubmissionsItem(register=name, body="YQ==") for name in ("orders", "salaries")]
accepted, refused = submit_many.sync(client=client, body=models.SubmitManyBody(submissions=items)).results
assert isinstance(accepted, models.AcceptedSubmission) and accepted.status == 201, accepted
assert isinstance(refused, models.Problem) and refused.status == 403, refused
