package events

import (
	"testing"
	"time"

	"cairn/proto/metapb"
)

// TestTestMessage: receivers of CloudEvents need a test event in that format.
func TestTestMessage(t *testing.T) {
	now := time.UnixMilli(1431000245678)
	plain := testMessage(&metapb.SysTarget{}, "b", now, []byte(`{"Event":"s3:TestEvent"}`))
	if string(plain.Body) != `{"Event":"s3:TestEvent"}` || plain.ContentType() != "application/json" {
		t.Errorf("%s, %s", plain.ContentType(), plain.Body)
	}
	cloud := testMessage(&metapb.SysTarget{CloudEvents: true}, "b", now, plain.Body)
	want := `{"specversion":"1.0","id":"` + cloud.ID +
		`","source":"aws:s3","type":"com.amazonaws.s3.TestEvent","time":"2015-05-07T12:04:05.678Z",` +
		`"datacontenttype":"application/json","data":{"Event":"s3:TestEvent"}}`
	if string(cloud.Body) != want || cloud.ContentType() != "application/cloudevents+json; charset=utf-8" {
		t.Errorf("%s, %s\nwant %s", cloud.ContentType(), cloud.Body, want)
	}
}
