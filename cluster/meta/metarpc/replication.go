package metarpc

import (
	"cairn/proto/metapb"
	"cairn/proto/nodepb"
)

// answerReplication responds to the queries of replication. A response may have fewer rows than the query allows.
func (v asked) answerReplication(req *nodepb.QueryRequest) (*nodepb.QueryAnswer, error) {
	switch q := req.Of.(type) {
	case *nodepb.QueryRequest_Versions:
		return v.fit(max(q.Versions.GetLimit(), 1), func(limit int) (*nodepb.QueryAnswer, error) {
			fewer := orEmpty(q.Versions)
			fewer.Limit = uint32(limit)
			page, err := v.Versions(fewer)
			return &nodepb.QueryAnswer{Versions: page}, err
		})
	case *nodepb.QueryRequest_Queues:
		return v.fit(max(q.Queues.GetLimit(), 1), func(limit int) (*nodepb.QueryAnswer, error) {
			fewer := orEmpty(q.Queues)
			fewer.Limit = uint32(limit)
			page, err := v.Queues(fewer)
			return &nodepb.QueryAnswer{Queues: page}, err
		})
	case *nodepb.QueryRequest_Entries:
		return v.fit(q.Entries.GetLimit(), func(limit int) (*nodepb.QueryAnswer, error) {
			fewer := orEmpty(q.Entries)
			fewer.Limit = uint32(limit)
			page, err := v.Entries(fewer)
			return &nodepb.QueryAnswer{Entries: page}, err
		})
	}
	return nil, unknown("question")
}

// Versions implements rangestate.Reader.
func (v *rangeReader) Versions(q *metapb.VersionsQuery) (*metapb.VersionsPage, error) {
	ans, err := v.ask(heavyFactor, &nodepb.QueryRequest{Of: &nodepb.QueryRequest_Versions{Versions: q}})
	return orEmpty(ans.GetVersions()), err
}

// Queues implements rangestate.Reader.
func (v *rangeReader) Queues(q *metapb.QueuesQuery) (*metapb.QueuesPage, error) {
	ans, err := v.ask(heavyFactor, &nodepb.QueryRequest{Of: &nodepb.QueryRequest_Queues{Queues: q}})
	return orEmpty(ans.GetQueues()), err
}

// Entries implements rangestate.Reader.
func (v *rangeReader) Entries(q *metapb.EntriesQuery) (*metapb.EntriesPage, error) {
	ans, err := v.ask(heavyFactor, &nodepb.QueryRequest{Of: &nodepb.QueryRequest_Entries{Entries: q}})
	return orEmpty(ans.GetEntries()), err
}
