package delivery

import (
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/rangestate/notification"
	"cairn/proto/metapb"
	"cairn/s3api/auth/policy"
	"cairn/server/events/target"
	"cairn/storage"
)

// Event converts an event of an outbox to a notification.Event.
func Event(it rangestate.EventItem) *notification.Event {
	r := it.Row
	e := &notification.Event{
		Type: notification.Type(r.Type), TimeMS: r.TimeMs, Region: r.Region, Bucket: r.BucketName, Owner: r.Owner, Key: string(r.Key), Size: r.Size, ETag: r.Etag, Seq: it.Seq,
		Principal: r.GetRequester().GetPrincipal(), SourceIP: r.GetRequester().GetSourceIp(), RequestID: r.GetRequester().GetRequestId(), HostID: r.GetRequester().GetHostId(),
		StorageClass: r.StorageClass, RestoreExpiryMS: r.RestoreExpiryMs, AccessTier: r.AccessTier, Replication: r.Replication,
		Account: policy.AccountNumber(r.Owner), User: r.GetRequester().GetUser(), Attributes: r.Attributes,
	}
	if r.Versioned {
		e.VersionID = version(r).String()
	}
	return e
}

func version(r *metapb.EventRow) storage.VersionID {
	if r.NullVersion {
		return storage.VersionID{}
	}
	return storage.VersionID{Seq: storage.Seq(r.VersionSeq), Nonce: r.VersionNonce, Foreign: r.ForeignId}
}

// Message returns an event as a message for a target. It has EventBridge's format if only the bucket's EventBridge
// configuration sends it there, and otherwise the target's format. The message is always the same for the same event.
func Message(it rangestate.EventItem, to *metapb.SysTarget) target.Message {
	e := Event(it)
	m := target.Message{ID: e.ID(), Bucket: e.Bucket, Key: e.Key, Event: e.Type.String(), Time: time.UnixMilli(e.TimeMS).UTC()}
	switch {
	case it.Row.Target != to.Name && it.Row.Bridge:
		m.Body = e.EventBridge()
	case to.MinioFormat:
		m.Body = e.MinIO()
	case to.CloudEvents:
		m.Body, m.Type = e.CloudEvent(it.Row.Rule), target.CloudEvent
	default:
		m.Body = e.Records(it.Row.Rule)
	}
	return m
}
