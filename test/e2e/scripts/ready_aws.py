"""Runs aws-cli without waiting for Python to read it each time: importing takes three quarters of what a command costs.

    ready_aws.py SCRIPT    SCRIPT is the aws command, which Python can run

Listens on the Unix socket that is its standard input, until descriptor 3 is closed at the other end. Each connection is one command: a line of JSON with args, env and dir comes with the
descriptors that are to be its standard input, output and error. A fresh process runs it; the answer is its exit status in one byte. Whoever
closes the connection before ends the command.
"""

import gc
import json
import os
import runpy
import signal
import socket
import sys
import threading
import traceback

before = dict(os.environ)

import awscli.clidriver  # noqa: F401: what takes its time
import awscli.handlers  # noqa: F401
import botocore.httpsession  # noqa: F401

# What importing them has set: where their data is.
found = {name: value for name, value in os.environ.items() if before.get(name) != value}


def run(script, args):
    sys.argv = [script, *args]
    try:
        runpy.run_path(script, run_name="__main__")
        return 0
    except SystemExit as end:
        if end.code is None or isinstance(end.code, int):
            return (end.code or 0) & 255
        print(end.code, file=sys.stderr)
        return 1
    except BaseException:
        traceback.print_exc()
        return 1


def until_closed(conn):
    conn.recv(1)
    os._exit(130)


def serve(conn, script):
    data, fds, _, _ = socket.recv_fds(conn, 1 << 20, 3)
    while not data.endswith(b"\n"):
        more = conn.recv(1 << 20)
        if not more:
            os._exit(130)
        data += more
    command = json.loads(data)
    for at, fd in enumerate(fds):
        os.dup2(fd, at)
        os.close(fd)
    os.chdir(command["dir"])
    os.environ.clear()
    os.environ.update({**found, **command["env"]})
    threading.Thread(target=until_closed, args=(conn,), daemon=True).start()
    code = run(script, command["args"])
    for stream in sys.stdout, sys.stderr:
        try:
            stream.flush()
        except OSError:
            code = code or 1
    conn.send(bytes([code]))
    os._exit(code)


def until_left():
    os.read(3, 1)
    os._exit(0)


def main():
    listener = socket.socket(fileno=os.dup(0))
    threading.Thread(target=until_left, daemon=True).start()
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    # Otherwise, each command spends a sixth of its time on looking for garbage among the modules and their data.
    gc.freeze()
    gc.set_threshold(200_000)
    while True:
        conn, _ = listener.accept()
        if os.fork() == 0:
            listener.close()
            os.close(3)
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
            serve(conn, sys.argv[1])
        conn.close()


main()
