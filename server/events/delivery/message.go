package delivery

import (
	"time"

	"cairn/cluster/rangestate"
	"cairn/proto/metapb"
	"cairn/s3api/notification"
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

// Message returns an event as a message for the target with that name. It has EventBridge's format if only the bucket's
// EventBridge configuration sends it there, and otherwise that of a CloudEvent if the target is configured for it, or
// of S3's record. The message is always the same for the same event.
func Message(it rangestate.EventItem, targetName string, cloudEvents bool) target.Message {
	e := Event(it)
	m := target.Message{ID: e.ID(), Bucket: e.Bucket, Key: e.Key, Event: e.Type.String(), Time: time.UnixMilli(e.TimeMS).UTC()}
	switch {
	case it.Row.Target != targetName && it.Row.Bridge:
		m.Body = e.EventBridge()
	case cloudEvents:
		m.Body, m.Type = e.CloudEvent(it.Row.Rule), target.CloudEvent
	default:
		m.Body = e.Records(it.Row.Rule)
	}
	return m
}
