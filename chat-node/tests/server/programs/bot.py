"""A bot with the library `irc`, which answers !ping."""

import sys

import irc.bot


class Bot(irc.bot.SingleServerIRCBot):
    def __init__(self, port):
        server = ("127.0.0.1", port, "bot:correct-horse")
        super().__init__([server], "bot", "A bot", reconnection_interval=1)

    def on_welcome(self, connection, event):
        for channel in sys.argv[2].split(","):
            connection.join(channel)

    def on_pubmsg(self, connection, event):
        if event.arguments[0] == "!ping":
            connection.privmsg(event.target, "pong")


Bot(int(sys.argv[1])).start()
