package s3api

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"strings"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/reflect/protoreflect"

	"cairn/proto/metapb"
	"cairn/proto/sitepb"
	"cairn/s3api/objects"
	"cairn/s3api/wire/routing"
	"cairn/s3api/wire/s3err"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// Replicas receives what other sites send: *objects.Store.
type Replicas interface {
	Hello() *sitepb.Hello
	MayReplicate(ctx context.Context, acct objects.Account, bucket string) error
	ReplicaState(ctx context.Context, acct objects.Account, bucket string, needs []*sitepb.Need) (*sitepb.BucketState, error)
	PutReplica(ctx context.Context, acct objects.Account, bucket string, v *sitepb.Version, body io.Reader) (*sitepb.Result, error)
	PutReplicaPart(ctx context.Context, acct objects.Account, bucket string, in *sitepb.PartRequest, body io.Reader) error
	CompleteReplica(ctx context.Context, acct objects.Account, bucket string, in *sitepb.CompleteRequest) (*sitepb.Result, error)
	CompareReplicas(ctx context.Context, acct objects.Account, bucket string, in *sitepb.CompareRequest) (*sitepb.CompareResponse, error)
}

// refuseOwnRequest fails for a request that this store has meant for another one. The sender treats that as an outage.
func (q *request) refuseOwnRequest() error {
	if from := q.r.Header[sitepb.SenderHeader]; len(from) == 0 || q.h.cfg.Replicas == nil || from[0] != q.h.cfg.Replicas.Hello().Store {
		return nil
	}
	return s3err.New(s3err.ServiceUnavailable, "Its address now leads to this same cairn store. Start the old store at another address, and repeat the start of the import with it.")
}

// replicaConcurrency is how many versions of one call are stored at the same time, so that they share syncs.
const replicaConcurrency = 32

// siteCall is the body of a call from another site: a message, and the data that it announces.
type siteCall struct {
	acct    objects.Account // with which it acts on the bucket
	fence   *sitepb.Fence   // nil: it has none
	message []byte
	data    []byte    // if the body is small enough to be read at once
	stream  io.Reader // otherwise; the message is verified only when this has ended
}

// siteKeys contains the condition keys of a call from another site. Its message says what it does. So its query and its
// S3 headers, which have no effect, must not satisfy a condition.
type siteKeys struct{ q *request }

// Condition implements policy.Keys.
func (k siteKeys) Condition(name string) []string {
	switch name {
	case "s3:authtype", "s3:signatureversion", "s3:signatureage", "s3:tlsversion", "s3:x-amz-content-sha256":
	case "s3:max-keys":
		return []string{itoa(listMax)}
	default:
		if strings.HasPrefix(name, "s3:") {
			return nil
		}
	}
	return k.q.Condition(name)
}

// siteMessage is a message of package sitepb.
type siteMessage interface{ MarshalVT() ([]byte, error) }

// siteRoute is one call of other sites.
type siteRoute struct {
	name   string
	scope  scope
	action string // "": only for root
	body   routing.Body
	handle func(*request, *siteCall) (siteMessage, error) // nil without a bucket: Failover handles those
}

// siteCalls returns the table of the calls that have a message.
func siteCalls() []siteRoute {
	const listedMax = 200_000 // buckets or settings of a store
	of := func(m protoreflect.ProtoMessage, itemsMax int64) routing.Body {
		return routing.Body{Format: routing.Protobuf, BytesMax: sitepb.BatchBytesMax, ItemsMax: itemsMax,
			Messages: []protoreflect.MessageDescriptor{m.ProtoReflect().Descriptor(), (&sitepb.Envelope{}).ProtoReflect().Descriptor()}}
	}
	return []siteRoute{
		{sitepb.CallState, bucket, "s3:ReplicateObject", of(&sitepb.StateRequest{}, sitepb.VersionsMax), replicaState},
		{sitepb.CallPut, bucket, "s3:ReplicateObject", of(&sitepb.PutRequest{}, sitepb.VersionsMax), putReplicas},
		{sitepb.CallPart, bucket, "s3:ReplicateObject", of(&sitepb.PartRequest{}, sitepb.VersionsMax), putReplicaPart},
		{sitepb.CallComplete, bucket, "s3:ReplicateObject", of(&sitepb.CompleteRequest{}, storage.PartNumberMax), completeReplica},
		{sitepb.CallCompare, bucket, "s3:ListBucketVersions", of(&sitepb.CompareRequest{}, sitepb.VersionsMax), compareReplicas},
		{sitepb.CallHomes, service, "s3:ReplicateObject", of(&sitepb.HomesRequest{}, sitepb.VersionsMax), nil},
		{sitepb.CallRole, service, "", of(&sitepb.RoleRequest{}, sitepb.VersionsMax), nil},
		{sitepb.CallKeys, service, "", of(&sitepb.KeysRequest{}, sitepb.VersionsMax), nil},
		{sitepb.CallItems, service, "", of(&sitepb.ItemsRequest{}, sitepb.VersionsMax), nil},
		{sitepb.CallVersions, service, "", of(&sitepb.VersionsRequest{}, sitepb.VersionsMax), nil},
		{sitepb.CallUsage, service, "", of(&sitepb.ApplyRequest{}, sitepb.VersionsMax), nil},
		{sitepb.CallJoin, service, "", of(&sitepb.JoinRequest{}, listedMax), nil},
		{sitepb.CallApply, service, "", of(&sitepb.ApplyRequest{}, listedMax), nil},
	}
}

// siteCall returns the row of a call, or nil.
func (r *routes) siteCall(s scope, name string) *siteRoute {
	for i := range r.siteCalls {
		if c := &r.siteCalls[i]; c.scope == s && c.name == name {
			return c
		}
	}
	return nil
}

// replicate handles the calls of other sites, see package sitepb.
func replicate(q *request) (*response, error) {
	name, _ := q.param("replica")
	route := q.h.routes.siteCall(bucket, name)
	switch {
	case route == nil || q.h.cfg.Replicas == nil:
		return nil, s3err.New(s3err.NotImplemented, "The replication call "+errs.Clip(name)+" is not implemented.")
	case q.acct.ID == "":
		return nil, s3err.New(s3err.AccessDenied, "")
	}
	call, err := q.readSiteCall(route)
	if err != nil {
		return nil, err
	}
	if err := q.admitCall(name, call); err != nil {
		return nil, err
	}
	call.acct.Request.Keys, call.acct.Request.VersionID, call.acct.Request.UploadID = siteKeys{q}, "", ""
	if q.h.cfg.RateLimiter != nil {
		call.acct.Request.Throttle = &siteThrottle{request: q, buffered: int64(len(call.data))}
	}
	out, err := route.handle(q, call)
	if err != nil {
		return nil, withMissingPermission(err)
	}
	encoded, err := q.acknowledge(name, call, out)
	q.out.B, q.resp.xml, q.resp.other = append(q.out.B[:0], encoded...), true, sitepb.ContentType
	return q.ok(), err
}

// describeSite handles the call with which another site tests its endpoint and its credentials.
func describeSite(q *request) (*response, error) {
	switch name, _ := q.param("replica"); {
	case name != sitepb.CallHello || q.h.cfg.Replicas == nil:
		return nil, s3err.New(s3err.NotImplemented, "The replication call "+errs.Clip(name)+" is not implemented.")
	case q.acct.ID == "":
		return nil, s3err.New(s3err.AccessDenied, "")
	}
	encoded, err := q.h.cfg.Replicas.Hello().MarshalVT()
	q.out.B, q.resp.xml, q.resp.other = append(q.out.B[:0], encoded...), true, sitepb.ContentType
	return q.ok(), err
}

func malformedCall() error {
	return s3err.New(s3err.InvalidRequest, "The replication call is malformed.")
}

// readSiteCall reads a call, and returns it if its message may be decoded.
func (q *request) readSiteCall(route *siteRoute) (*siteCall, error) {
	call, err := q.readFrames(route.body.BytesMax)
	if err != nil {
		return nil, err
	}
	if len(call.message) > unauthorizedBytesMax && route.scope == bucket {
		if err := q.h.cfg.Replicas.MayReplicate(q.r.Context(), q.acct, q.bucket); err != nil {
			return nil, withMissingPermission(err)
		}
	}
	return call, q.holdDecoded(&route.body, call.message)
}

// withMissingPermission adds the missing permission to the response for an error.
func withMissingPermission(err error) error {
	if message := missingPermission(err); message != "" {
		return &s3err.Error{Code: s3err.AccessDenied, Message: message, Err: err}
	}
	return err
}

// readFrames separates the message of a call from its data.
func (q *request) readFrames(bytesMax int64) (*siteCall, error) {
	if !q.payload.Chunked() {
		doc, err := q.readDocument(bytesMax, false)
		if err != nil {
			return nil, err
		}
		if len(doc) < 4 || int64(binary.BigEndian.Uint32(doc)) > int64(len(doc)-4) {
			return nil, malformedCall()
		}
		end := 4 + int(binary.BigEndian.Uint32(doc))
		return &siteCall{message: doc[4:end], data: doc[end:]}, nil
	}
	b, err := q.openBody(storage.PutBytesMax+sitepb.StreamMessageBytesMax, false)
	if err != nil {
		return nil, err
	}
	var head [4]byte
	if _, err := io.ReadFull(b, head[:]); err != nil {
		return nil, incompleteXML(err)
	}
	n := binary.BigEndian.Uint32(head[:])
	if n > sitepb.StreamMessageBytesMax {
		return nil, malformedCall()
	}
	if err := q.hold(int64(n)); err != nil {
		return nil, err
	}
	call := &siteCall{message: make([]byte, n), stream: b}
	if _, err := io.ReadFull(b, call.message); err != nil {
		return nil, incompleteXML(err)
	}
	return call, nil
}

// decodeWithoutData decodes the message of a call that has no data.
func (c *siteCall) decodeWithoutData(in interface{ UnmarshalVT([]byte) error }) error {
	if c.stream != nil || len(c.data) > 0 || in.UnmarshalVT(c.message) != nil {
		return malformedCall()
	}
	return nil
}

// body returns all data of the call.
func (c *siteCall) body() io.Reader {
	if c.stream != nil {
		return c.stream
	}
	return bytes.NewReader(c.data)
}

func replicaState(q *request, call *siteCall) (siteMessage, error) {
	var in sitepb.StateRequest
	if err := call.decodeWithoutData(&in); err != nil {
		return nil, err
	}
	return q.h.cfg.Replicas.ReplicaState(q.r.Context(), call.acct, q.bucket, in.Needs)
}

func putReplicas(q *request, call *siteCall) (siteMessage, error) {
	var in sitepb.PutRequest
	if in.UnmarshalVT(call.message) != nil || len(in.Versions) == 0 {
		return nil, malformedCall()
	}
	bodies, err := call.split(in.Versions)
	if err != nil {
		return nil, err
	}
	out := &sitepb.PutResponse{Results: make([]*sitepb.Result, len(in.Versions))}
	// The state comes first. If the bucket is replaced afterwards, the sender sees another mark next time.
	out.State, err = q.h.cfg.Replicas.ReplicaState(q.r.Context(), call.acct, q.bucket, []*sitepb.Need{{Prefix: string(in.Versions[0].Key)}})
	if err != nil && !errs.Is(err, errs.AccessDenied) { // each version is authorized by itself
		return nil, err
	}
	acct := call.acct
	acct.Request.Seen = nil // the goroutines must not share it
	var all errgroup.Group
	all.SetLimit(replicaConcurrency)
	failures := make([]error, len(in.Versions))
	for i, v := range in.Versions {
		all.Go(func() (err error) {
			out.Results[i], failures[i] = q.h.cfg.Replicas.PutReplica(q.r.Context(), acct, q.bucket, v, bodies[i])
			out.Results[i], err = resultOf(out.Results[i], failures[i])
			return err
		})
	}
	err = all.Wait()
	for i, v := range in.Versions {
		q.auditReplica(v, out.Results[i], failures[i])
	}
	return out, err
}

// split returns the data of each version. A stream is the data of the only version.
func (c *siteCall) split(versions []*sitepb.Version) ([]io.Reader, error) {
	if c.stream != nil {
		if len(versions) != 1 || !versions[0].WithData {
			return nil, malformedCall()
		}
		return []io.Reader{c.stream}, nil
	}
	bodies, rest := make([]io.Reader, len(versions)), c.data
	for i, v := range versions {
		if size := v.GetRow().GetSize(); v.WithData && size > uint64(len(rest)) {
			return nil, malformedCall()
		} else if v.WithData {
			bodies[i], rest = bytes.NewReader(rest[:size]), rest[size:]
		}
	}
	if len(rest) > 0 {
		return nil, malformedCall()
	}
	return bodies, nil
}

// resultOf turns an error that concerns only one version into its result. Other errors end the call, and the sender
// repeats all of it.
func resultOf(res *sitepb.Result, err error) (*sitepb.Result, error) {
	if err == nil {
		return res, nil
	}
	e := s3err.From(err)
	switch status := e.Code.Status(); {
	case errs.Is(err, errs.Conflict):
	case status >= 500, e.Code == s3err.NoSuchBucket, errs.Is(err, errs.InvalidState), errs.Is(err, errs.BucketBusy), errs.Is(err, errs.IncompleteBody):
		return nil, err
	}
	return &sitepb.Result{Outcome: metapb.ReplicaOutcome_REPLICA_REJECTED, Error: cmp.Or(missingPermission(err), err.Error())}, nil
}

// missingPermission returns which permission the caller lacks, or "" for another error. As for all clients, what the
// policies say is only for the operator of this store.
func missingPermission(err error) string {
	var e *errs.Error
	switch {
	case !errs.Is(err, errs.AccessDenied) || !errors.As(err, &e):
		return ""
	case strings.HasPrefix(e.Op, "s3:Replicate"):
		return "Access Denied: the site's user needs " + e.Op + ". A policy must allow it by name, not as s3:*, and none may deny it"
	case strings.Contains(e.Op, ":"):
		return "Access Denied: the site's user needs the permission " + e.Op
	}
	return "Access Denied"
}

func putReplicaPart(q *request, call *siteCall) (siteMessage, error) {
	var in sitepb.PartRequest
	if in.UnmarshalVT(call.message) != nil || checkKey(string(in.Key)) != nil || len(in.Key) == 0 {
		return nil, malformedCall()
	}
	return resultOf(&sitepb.Result{Outcome: metapb.ReplicaOutcome_REPLICA_STORED}, q.h.cfg.Replicas.PutReplicaPart(q.r.Context(), call.acct, q.bucket, &in, call.body()))
}

func completeReplica(q *request, call *siteCall) (siteMessage, error) {
	var in sitepb.CompleteRequest
	if err := call.decodeWithoutData(&in); err != nil {
		return nil, err
	}
	res, err := q.h.cfg.Replicas.CompleteReplica(q.r.Context(), call.acct, q.bucket, &in)
	q.auditReplica(in.Version, res, err)
	return resultOf(res, err)
}

func compareReplicas(q *request, call *siteCall) (siteMessage, error) {
	var in sitepb.CompareRequest
	if err := call.decodeWithoutData(&in); err != nil {
		return nil, err
	}
	return q.h.cfg.Replicas.CompareReplicas(q.r.Context(), call.acct, q.bucket, &in)
}
