#!/usr/bin/env bash
# Runs the model's saved scripts and first seeds with Go's coverage counters, and fails if they no longer reach a rare branch. The
# order of goroutines varies, so list only branches with many hits. The profile stays in bin/model.cover.
#
# With --check, it runs no test, and only checks that each text is on exactly one line, as test/layering does.
set -euo pipefail
cd "$(dirname "$0")/../.."
profile=bin/model.cover mode=${1:-} status=0

if [[ $mode != --check ]]; then
  mkdir -p bin
  CAIRN_TIER=release go test -tags integration -run 'Pass$|^Test(Random|Restores|Setups)' \
    -covermode count -coverpkg ./cluster/...,./s3api/...,./server/...,./storage/... -coverprofile $profile ./test/model
fi

# reaches requires a hit in the last block that begins on the line with the text: the body of a func, if or case.
reaches() { # NAME FILE TEXT
  local line hits
  line=$(grep -nF -- "$3" "$2" | cut -d: -f1) || true
  if [[ ! $line =~ ^[0-9]+$ ]]; then
    echo "NOT FOUND   $1: $2 must have one line with: $3"
    status=1
  elif [[ $mode == --check ]]; then
    echo "found       $1"
  elif hits=$(grep -F "/$2:$line." $profile | sort -V | awk 'END { print $NF }') && ((hits > 0)); then
    echo "reached     $1 ($hits times)"
  else
    echo "NOT REACHED $1 ($2:$line)"
    status=1
  fi
}

m=cluster/raft/multiraft r=cluster/meta/rangestate c=storage/chunkio

reaches 'a command has an unknown outcome' cluster/meta/metaclient/client.go 'case errs.OutcomeUnknown:'
reaches 'a replica gets a snapshot' $m/install.go ') replaceRows('
reaches 'a group is recovered' $m/recover.go ') makeSole('
reaches 'a replica is banned' $m/bans.go ') putOut('
reaches 'a lost node gives up its metadata' $m/bans_drive.go ') ForgetBans('
reaches 'metadata is set aside' $m/archive.go ') copyAside('

reaches 'a range splits' $r/split.go ') split('
reaches 'a command reaches the wrong range' $r/split.go ') wrongRangeResult('
reaches 'ranges merge' $r/merge.go ') absorb('
reaches 'a current version expires' $r/expire.go ') expireCurrent('
reaches 'a rule counts the versions that it keeps' $r/expire.go ') keeps('
reaches 'a restore brings back a hidden version' $r/historyrestore.go ') showVersion('

reaches 'versions need a second page' $r/versions.go 'if page.More = len(page.Rows)'
reaches 'a listing needs a second page' s3api/list.go 'if out.Truncated {'
reaches 'the queue of replication needs a second page' server/replication/replicate/sendpool.go 'if more {'
reaches 'a part counts toward a quota' s3api/objects/quota.go 'if g.part != 0 {'

reaches 'a shard is sent again' $c/resend.go ') resend('
reaches 'an upload restores its quorum' $c/uploadrepair.go ') restoreQuorum('
reaches 'a chunk is synced at its end' $c/sync.go ') syncShards('
reaches 'a read is hedged' $c/hedge.go ') spend('
reaches 'a read decodes' $c/gather.go ') decode('
reaches 'a read finds too few shards' $c/gather.go ') failed('
reaches 'a drive replays its extents' storage/drive/recover.go 'replay) run('
reaches 'a read reports a bad shard' storage/repair/heal.go ') Report('
reaches 'an object gets a new layout' storage/repair/reencode.go '(rewritten, held bool, err error) {'
exit $status
