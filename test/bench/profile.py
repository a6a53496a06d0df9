#!/usr/bin/env python3
"""Says where a server's time goes: the shares in docs/reference/benchmarks.md.

  make bench ARGS='--rows "^PUT 16 MiB" --layouts six-drives --profiles .'
  perf script -i FILE.perf -F comm,pid,ip,sym | test/bench/profile.py

Each sample counts once, for the first that fits: the system call, the runtime's own work, then the innermost package that is named here.
"""
import collections
import re
import sys

GOROUTINES = "goroutines: sleeping, waking, looking for work"
WAITS = ("futex", "usleep", "epoll", "runtime.netpoll", "mcall", "mstart")
PACKAGES = (
    ("metadata", r"pebble|hashicorp/raft|cairn/cluster/(multiraft|raftlog|raftrpc|rangestate|metaclient|metarpc)|cairn/proto"),
    ("encryption", r"crypto/tls|widegcm|(?i:aes.*gcm)"),
    ("gRPC", r"http2|grpc"),
    ("signatures, checksums, coding, drives", r"sigv4|sha256|(?i:md5)|cairn/storage|crc|reedsolomon"),
    ("HTTP and S3", r"net/http|cairn/s3api|cairn/server|net/url|textproto"),
)


def kind(stack):
    text = " ".join(stack)
    if re.search("entry_SYSCALL|do_syscall", text) or re.search(r"syscall\.Syscall|linux\.Syscall6|runtime\.futex|usleep|EpollWait", " ".join(stack[:12])):
        if any(w in text.lower() for w in WAITS):
            return GOROUTINES
        return "system calls: network" if re.search(r"net\.\(\*|tcp_|sock", text) else "system calls: files"
    if re.search("gcBgMark|gcDrain|bgsweep|gcAssist|mallocgc|newobject|growslice|makeslice", text):
        return "memory"
    if re.search(r"mcall|mstart|runtime\.(schedule|gopark|goready|selectgo|chan)", text):
        return GOROUTINES
    for frame in stack:
        for name, pattern in PACKAGES:
            if re.search(pattern, frame):
                return name
    return "other"


shares, stack = collections.Counter(), []
for line in [*sys.stdin, "\n"]:
    frame = re.match(r"\s+[0-9a-f]+ (.*?)( \(|$)", line)
    if frame:
        stack.append(frame.group(1))
    elif not line.strip() and stack:
        shares[kind(stack)] += 1
        stack = []
for name, n in shares.most_common():
    print(f"{100 * n / shares.total():5.1f} %  {name}")
