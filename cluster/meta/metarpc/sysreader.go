package metarpc

import (
	"context"

	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/proto/nodepb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// sysReader reads the system group at its leader.
type sysReader struct {
	ctx context.Context // of the one use for which the reader was created
	r   *Router
}

var _ sysstate.Reader = (*sysReader)(nil)

func (v *sysReader) ask(req *nodepb.SysQueryRequest) (ans *nodepb.SysQueryAnswer, err error) {
	err = v.r.atLeader(v.ctx, topology.SystemGroup, 1, func(ctx context.Context, m nodepb.MetaClient) (err error) {
		ans, err = m.SysQuery(ctx, req)
		return err
	})
	if err != nil {
		return nil, err
	}
	return ans, nil
}

func (v *sysReader) Store() (*metapb.SysStore, error) {
	ans, err := v.ask(&nodepb.SysQueryRequest{Of: &nodepb.SysQueryRequest_Store{Store: &nodepb.InfoQuery{}}})
	if err != nil {
		return nil, err
	}
	return orEmpty(ans.Store), nil
}

func (v *sysReader) TimeMS() (int64, error) {
	ans, err := v.ask(&nodepb.SysQueryRequest{Of: &nodepb.SysQueryRequest_Time{Time: &nodepb.InfoQuery{}}})
	if err != nil {
		return 0, err
	}
	return ans.Value, nil
}

func (v *sysReader) DriveStarts(id storage.DriveID) (uint64, error) {
	ans, err := v.ask(&nodepb.SysQueryRequest{Of: &nodepb.SysQueryRequest_DriveStarts{DriveStarts: id[:]}})
	if err != nil {
		return 0, err
	}
	return uint64(ans.Value), nil
}

func (v *sysReader) BucketByName(name string) (*metapb.SysBucket, error) {
	return v.bucket(&nodepb.SysQueryRequest{Of: &nodepb.SysQueryRequest_BucketByName{BucketByName: name}})
}

func (v *sysReader) BucketByID(id storage.BucketID) (*metapb.SysBucket, error) {
	return v.bucket(&nodepb.SysQueryRequest{Of: &nodepb.SysQueryRequest_BucketById{BucketById: uint64(id)}})
}

func (v *sysReader) bucket(req *nodepb.SysQueryRequest) (*metapb.SysBucket, error) {
	ans, err := v.ask(req)
	if err != nil {
		return nil, err
	}
	if len(ans.Buckets) != 1 {
		return nil, errs.New(errs.Corrupt, "metarpc.bucket", "", "the leader's response does not match the request")
	}
	return ans.Buckets[0], nil
}

func (v *sysReader) ListBuckets(owner, prefix, after string, max int) ([]*metapb.SysBucket, bool, error) {
	ans, err := v.ask(&nodepb.SysQueryRequest{Of: &nodepb.SysQueryRequest_ListBuckets{ListBuckets: &nodepb.SysListQuery{
		Owner: owner, Prefix: prefix, After: after, Limit: limitOf(max),
	}}})
	if err != nil {
		return nil, false, err
	}
	return ans.Buckets, ans.More, nil
}

func (v *sysReader) PendingBuckets(after storage.BucketID, max int) ([]*metapb.SysBucket, error) {
	ans, err := v.ask(&nodepb.SysQueryRequest{Of: &nodepb.SysQueryRequest_PendingBuckets{PendingBuckets: &nodepb.SysListQuery{
		AfterId: uint64(after), Limit: limitOf(max),
	}}})
	if err != nil {
		return nil, err
	}
	return ans.Buckets, nil
}

func (v *sysReader) AllBuckets(after storage.BucketID, max int, settings ...string) ([]*metapb.SysBucket, error) {
	query := &nodepb.BucketsQuery{AfterId: uint64(after), Limit: limitOf(max), Settings: settings}
	ans, err := v.ask(&nodepb.SysQueryRequest{Of: &nodepb.SysQueryRequest_AllBuckets{AllBuckets: query}})
	return ans.GetBuckets(), err
}

func (v *sysReader) LifecycleBuckets(after storage.BucketID, max int) ([]*metapb.SysBucket, error) {
	query := &nodepb.BucketsQuery{AfterId: uint64(after), Limit: limitOf(max)}
	ans, err := v.ask(&nodepb.SysQueryRequest{Of: &nodepb.SysQueryRequest_LifecycleBuckets{LifecycleBuckets: query}})
	return ans.GetBuckets(), err
}

func (v *sysReader) BucketsWithSetting(name string) ([]*metapb.SysBucket, error) {
	ans, err := v.ask(&nodepb.SysQueryRequest{Of: &nodepb.SysQueryRequest_BucketsWithSetting{BucketsWithSetting: name}})
	return ans.GetBuckets(), err
}

func (v *sysReader) CountBuckets() (int64, error) {
	ans, err := v.ask(&nodepb.SysQueryRequest{Of: &nodepb.SysQueryRequest_CountBuckets{CountBuckets: &nodepb.InfoQuery{}}})
	if err != nil {
		return 0, err
	}
	return ans.Value, nil
}

// Targets reads page by page, because the leader's responses have a size limit. The result contains every target that
// existed before the call and still exists. A target that is added or removed in the meantime may or may not be in it.
func (v *sysReader) Targets() (all []*metapb.SysTarget, err error) {
	after := ""
	for {
		ans, err := v.ask(&nodepb.SysQueryRequest{Of: &nodepb.SysQueryRequest_Targets{Targets: &nodepb.SysListQuery{After: after, Limit: answerRowsMax}}})
		if err != nil {
			return nil, err
		}
		all = append(all, ans.Targets...)
		if !ans.More {
			return all, nil
		}
		next := ""
		if n := len(ans.Targets); n > 0 {
			next = ans.Targets[n-1].Name
		}
		if next <= after {
			return nil, errs.New(errs.Corrupt, "metarpc.targets", "", "the leader's response does not match the request")
		}
		after = next
	}
}

func (v *sysReader) Target(name string) (*metapb.SysTarget, error) {
	ans, err := v.ask(&nodepb.SysQueryRequest{Of: &nodepb.SysQueryRequest_Target{Target: name}})
	if err != nil {
		return nil, err
	}
	if len(ans.Targets) != 1 {
		return nil, errs.New(errs.Corrupt, "metarpc.target", name, "the leader's response does not match the request")
	}
	return ans.Targets[0], nil
}

func (v *sysReader) Identities(keys ...string) ([]*metapb.SysIdentity, error) {
	ans, err := v.ask(&nodepb.SysQueryRequest{Of: &nodepb.SysQueryRequest_Identities{Identities: &nodepb.IdentityKeys{Keys: keys}}})
	if err != nil {
		return nil, err
	}
	rows, left := make([]*metapb.SysIdentity, len(keys)), ans.Identities
	for i, k := range keys {
		if len(left) > 0 && left[0].Key == k {
			rows[i], left = orEmpty(left[0].Row), left[1:]
		}
	}
	if len(left) > 0 {
		return nil, errs.New(errs.Corrupt, "metarpc.identities", left[0].Key, "the leader's response does not match the request")
	}
	return rows, nil
}

func (v *sysReader) IdentityPage(prefix, after string, max int) (page []sysstate.Identity, more bool, err error) {
	ans, err := v.ask(&nodepb.SysQueryRequest{Of: &nodepb.SysQueryRequest_IdentityPage{IdentityPage: &nodepb.SysListQuery{Prefix: prefix, After: after, Limit: limitOf(max)}}})
	if err != nil {
		return nil, false, err
	}
	for _, i := range ans.Identities {
		page = append(page, sysstate.Identity{Key: i.Key, Row: orEmpty(i.Row)})
	}
	return page, ans.More, nil
}
