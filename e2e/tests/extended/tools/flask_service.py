"""Prints each post that has the token as a line of JSON. Usage: flask_service.py PORT"""

import json
import sys
from urllib.parse import unquote

from flask import Flask, request

app = Flask(__name__)


@app.post("/orders")
def receive():
    if request.headers.get("Authorization") != "Bearer billing":
        return "", 401
    body = request.get_data(as_text=True) if request.mimetype == "text/plain" else request.get_json()
    shop = unquote(request.headers["Sorcha-Header-Shop"])
    print(json.dumps({"id": request.headers["ce-id"], "shop": shop, "body": body}), flush=True)
    return "", 204


app.run("127.0.0.1", int(sys.argv[1]))
