"""Lets a test program in any language restart the broker: `POST $CONTROL/kill-and-restart` or `/stop-and-restart`.

The answer comes when the broker is ready again: 200, or 500 with the reason. In a cluster, `/victim` tells the node id of the broker
that is killed next; `/kill` and `/start` are the two halves of its restart.
"""

from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread


CALLS = {
    "/kill": "kill_victim",
    "/kill-and-restart": "kill_and_restart",
    "/open-transaction": "open_transaction",
    "/start": "start_victim",
    "/start-reader": "start_reader",
    "/stop-and-restart": "stop_and_restart",
    "/stop-reader": "stop_reader",
    "/victim": "victim",
}


class Control:
    def __init__(self, broker):
        class Handler(BaseHTTPRequestHandler):
            def do_POST(self):
                try:
                    assert self.path in CALLS, f"unknown path {self.path}"
                    told = getattr(broker, CALLS[self.path])()
                    self.reply(200, "ready\n" if told is None else f"{told}\n")
                except Exception as error:  # The program under test must see it, whatever it is.
                    self.reply(500, f"{error}\n")

            def reply(self, status, text):
                body = text.encode()
                self.send_response(status)
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            def log_message(self, *_):
                pass

        self.server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server.server_port}"
        Thread(target=self.server.serve_forever, daemon=True).start()

    def close(self):
        self.server.shutdown()
        self.server.server_close()
