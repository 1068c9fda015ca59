"""Sends events to a peer with the CloudEvents SDK, and checks what `consume --post` delivers.

Usage: application.py API PORT FIRST_ID. The register has one plain transaction already, whose id is FIRST_ID.
"""

import http.client
import json
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer

from cloudevents.core.bindings.http import HTTPMessage, from_http_event, to_binary_event, to_structured_event
from cloudevents.core.v1.event import CloudEvent

api, port, first_id = sys.argv[1:]
received = []


def post(message):
    connection = http.client.HTTPConnection(api)
    connection.request("POST", "/v1/ingest?register=orders", message.body, message.headers)
    response = connection.getresponse()
    return response.status, json.load(response)


class Receiver(BaseHTTPRequestHandler):
    """Fails the first attempt at the plain transaction."""

    def do_POST(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        received.append(from_http_event(HTTPMessage(dict(self.headers), body)))
        self.send_response(500 if len(received) == 1 else 204)
        self.end_headers()


sent = []
contents = [("application/json", {"total": 12.5}), ("text/plain", "Tee für 2"), ("image/png", b"\x89PNG\0\xff")]
for encode, encode_again in [(to_binary_event, to_structured_event), (to_structured_event, to_binary_event)]:
    for content_type, data in contents:
        attributes = {"type": "org.example.sale", "source": "/tills/1", "datacontenttype": content_type}
        event = CloudEvent({**attributes, "subject": 'Zoë\'s "order", 100% paid', "shop": "berlin"}, data)
        status, answer = post(encode(event))
        assert status == 201, answer
        assert post(encode_again(event)) == (200, {**answer, "stored": 0, "duplicates": 1})
        sent.append((event, answer["id"]))

server = HTTPServer(("127.0.0.1", int(port)), Receiver)
while len(received) < 2 + len(sent):
    server.handle_request()

for attempt, event in zip("12", received):
    found = event.get_id(), event.get_type(), event.get_extension("sorchaattempt"), event.get_data()
    assert found == (first_id, "org.sorcha.transaction", attempt, "plain"), found
for (event, transaction_id), arrived in zip(sent, received[2:]):
    expected = {**event.get_attributes(), "id": transaction_id, "sorchaeventid": event.get_id()}
    assert expected.items() <= arrived.get_attributes().items(), arrived.get_attributes()
    assert arrived.get_data() == event.get_data(), arrived.get_data()
