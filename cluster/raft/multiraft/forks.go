package multiraft

import (
	"bytes"
	"hash/crc32"

	"github.com/hashicorp/raft"

	"cairn/storage/topology"
)

// A voter that is rolled back while all its witnesses are down can form a majority with voters that missed the same
// entries. The group's history then forks. When a replica of the other branch returns, raft would replace entries that
// it has applied, or take different entries for equal because both branches used the same term. Its rows would differ
// from the leader's for ever. So a follower compares what it gets with what it has, and bans itself if they contradict
// each other. Its metadata is then set aside (archive.go). Pairs compare their logs earlier (history.go).

// entrySum returns a checksum of a command that is never 0, or 0 for other entries.
func entrySum(l *raft.Log) uint64 {
	if l.Type != raft.LogCommand {
		return 0
	}
	return 1<<32 | uint64(crc32.ChecksumIEEE(l.Data))
}

// previousSum returns Envelope.PreviousSum for an append. Once the peer has accepted one, the logs are known to agree.
func (r *replica) previousSum(peer topology.ReplicaID, req *raft.AppendEntriesRequest) uint64 {
	var l raft.Log
	if IsHeartbeat(req) || r.peerHas(peer) != 0 || (logs{r.view, r}).GetLog(req.PrevLogEntry, &l) != nil || l.Term != req.PrevLogTerm {
		return 0
	}
	return entrySum(&l)
}

// forked reports whether an append of the current leader contradicts the replica's history. It reads the log only if
// the append is the first one, or does not continue the log.
func (r *replica) forked(e *Envelope, req *raft.AppendEntriesRequest) bool {
	last, lastTerm := r.view.Last()
	continues := req.PrevLogEntry > last || req.PrevLogEntry == last && req.PrevLogTerm == lastTerm && e.PreviousSum == 0
	if continues || IsHeartbeat(req) || r.h.cfg.Remote == nil && len(r.voters()) <= 2 {
		return false
	}
	applied := r.everApplied() // before the term: a leader of that term or a later one has all these entries
	if req.Term < r.raft.CurrentTerm() {
		return false
	}
	contradicts := func(index, term uint64, differs func(own *raft.Log) bool) bool {
		var own raft.Log
		if index > last || (logs{r.view, r}).GetLog(index, &own) != nil {
			return false
		}
		if own.Term != term {
			return index <= applied
		}
		return own.Type == raft.LogCommand && differs(&own)
	}
	if contradicts(req.PrevLogEntry, req.PrevLogTerm, func(own *raft.Log) bool { return e.PreviousSum != 0 && e.PreviousSum != entrySum(own) }) {
		return true
	}
	for _, l := range req.Entries {
		if contradicts(l.Index, l.Term, func(own *raft.Log) bool { return !bytes.Equal(own.Data, l.Data) }) {
			return true
		}
	}
	return false
}

// banForked bans a replica whose history is not that of its group.
func (r *replica) banForked() {
	r.h.cfg.Logger.Error("replica has changes that its group lacks, because a rolled-back drive has voted: stopping it and keeping its metadata", "group", r.g.id, "replica", r.id)
	r.h.PutOut(r.g.id, []topology.ReplicaID{r.id})
}
