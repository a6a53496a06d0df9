package s3api

import (
	"fmt"
	"strings"
	"testing"
)

// Mc sends options and parts of filters that are not set as empty elements, and
// Terraform can send a token for object lock.
func TestReplicationAsClientsSendItIsAccepted(t *testing.T) {
	h, _ := newReplicating(t)
	const unset = `<DeleteReplication><Status></Status></DeleteReplication><ExistingObjectReplication><Status></Status></ExistingObjectReplication>` +
		`<SourceSelectionCriteria><ReplicaModifications><Status></Status></ReplicaModifications></SourceSelectionCriteria>`
	doc := replicationOf(numbered(1, "", toEast+noMarkers+unset), toBucket(2, "arn:aws:s3:east::other", "<StorageClass>REDUCED_REDUNDANCY</StorageClass>"))
	h.want(h.do("PUT", "/bucket?replication", []byte(doc), "X-Amz-Bucket-Object-Lock-Token", "any"), 200, "")
	if rules := h.storedReplication().Rules; rules[0].Existing != nil || rules[0].ReplicaChanges != nil || rules[1].StorageClass != "REDUCED_REDUNDANCY" {
		t.Errorf("stored %v", rules)
	}
	h.want(h.putReplication(strings.Replace(doc, "<Status></Status>", "<Status>On</Status>", 1)), 400, "MalformedXML")
	for filter, want := range map[string]string{
		"<Prefix></Prefix><And></And><Tag></Tag>":                                 " 0",
		"<Prefix>p</Prefix><And></And><Tag></Tag>":                                "p 0",
		"<Prefix></Prefix><And></And>" + oneTag:                                   " 1",
		"<Prefix></Prefix><And><Prefix>p</Prefix>" + oneTag + "</And><Tag></Tag>": "p 1",
	} {
		h.want(h.putReplication(replicationOf(numbered(1, filter, toEast+noMarkers))), 200, "")
		if f := h.storedReplication().Rules[0].Filter; fmt.Sprint(f.Prefix, " ", len(f.Tags)) != want {
			t.Errorf("%s: stored %v", filter, f)
		}
	}
	for _, filter := range []string{"<Prefix>p</Prefix><And></And>" + oneTag, "<And></And>", "<Tag></Tag>"} {
		h.want(h.putReplication(replicationOf(numbered(1, filter, toEast+noMarkers))), 400, "MalformedXML")
	}
	h.handler.cfg.MinIO = &MinIO{}
	h.want(h.do("DELETE", "/bucket?replication", nil), 200, "")
}
