"""A stand-in for an IMAP server (RFC 3501) that accepts every login and has one empty mailbox."""

import socketserver
import threading

UNTAGGED_REPLIES = {
    "CAPABILITY": ["CAPABILITY IMAP4rev1"],
    "LIST": ['LIST () "/" INBOX'],
    "LSUB": ['LSUB () "/" INBOX'],
    "SELECT": ["0 EXISTS", "OK [UIDVALIDITY 1]", "OK [UIDNEXT 1]"],
    "STATUS": ["STATUS INBOX (MESSAGES 0 UNSEEN 0)"],
    "SEARCH": ["SEARCH"],
    "LOGOUT": ["BYE"],
}


class Session(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        self.wfile.write(b"* OK ready\r\n")
        for line in self.rfile:
            tag, command, *_ = line.decode().split()
            untagged = "".join(f"* {reply}\r\n" for reply in UNTAGGED_REPLIES.get(command.upper(), []))
            self.wfile.write(f"{untagged}{tag} OK done\r\n".encode())


def start() -> int:
    """Serves on loopback until the script ends, and returns the port."""
    server = socketserver.ThreadingTCPServer(("127.0.0.1", 0), Session)
    server.daemon_threads = True
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server.server_address[1]
