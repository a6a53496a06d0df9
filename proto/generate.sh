#!/bin/sh
# Regenerates the Go code of all messages: metapb for stored data, nodepb
# for messages between nodes, sitepb for messages between sites. Needs protoc, protoc-gen-go, protoc-gen-go-vtproto
# and protoc-gen-go-grpc, in the versions that the generated files name.
set -eu
cd "$(dirname "$0")/.."
protoc --go_out=. --go_opt=module=cairn --go-grpc_out=. --go-grpc_opt=module=cairn proto/*/*.proto

# The fast codec takes long to compile, so only the files with frequent messages have it. The others are encoded by
# reflection, which refuses a string that is not UTF-8. So their fields for paths and texts of errors are bytes.
protoc --go-vtproto_out=. --go-vtproto_opt=module=cairn,features=marshal+unmarshal+size \
	proto/metapb/meta.proto \
	proto/nodepb/member.proto \
	proto/nodepb/meta.proto \
	proto/nodepb/node.proto \
	proto/nodepb/raft.proto \
	proto/nodepb/ratelimit.proto \
	proto/nodepb/rpc.proto \
	proto/nodepb/shard.proto \
	proto/nodepb/status.proto \
	proto/sitepb/site.proto
