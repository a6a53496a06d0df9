package routes

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"cairn/s3api/wire/routing"
)

// slack is the room that the inputs leave for their outer elements, in bytes.
const slack = 300

// IsDocument reports whether a route keeps its body in memory.
func IsDocument(r routing.Route) bool {
	return r.Body.Format != routing.None && r.Body.Format != routing.Stream
}

func isMultipart(r routing.Route) bool {
	return r.Audit == "PostObject" || strings.HasPrefix(r.Pattern, "POST /api/zip")
}

// routes.Wrap puts a document into the frame or the form that a route expects.
func Wrap(r routing.Route, doc string) string {
	const field = "--B\r\nContent-Disposition: form-data; name=%q\r\n\r\n%s\r\n"
	switch {
	case r.Body.Format == routing.Protobuf:
		return string(binary.BigEndian.AppendUint32(nil, uint32(len(doc)))) + doc
	case r.Audit == "PostObject":
		return fmt.Sprintf(field+field+"--B--\r\n", "key", Key, "file", doc)
	case isMultipart(r):
		return fmt.Sprintf(field+"--B--\r\n", "chosen", doc)
	}
	return doc
}

// routes.Largest returns a document of nearly the largest size, with a single value that grows if a response repeats it.
func Largest(r routing.Route) string {
	value := strings.Repeat(">", int(r.Body.BytesMax-slack))
	switch r.Body.Format {
	case routing.XML:
		return xmlDocument(r, func(item string) string { return "<" + item + ">" + value + "</" + item + ">" })
	case routing.Form:
		return "PolicyDocument=" + value
	case routing.Protobuf:
		return Wrap(r, protoField(999, value))
	}
	return Wrap(r, `{"name":"`+value+`"}`)
}

// routes.Expanding returns a document with n empty items, or with as many as its size allows.
func Expanding(r routing.Route, n int64) string {
	repeat := func(item string) string {
		return strings.Repeat(item, int(min(n, (r.Body.BytesMax-slack)/int64(len(item)))))
	}
	switch r.Body.Format {
	case routing.XML:
		return xmlDocument(r, func(item string) string { return repeat("<" + item + "/>") })
	case routing.Form:
		return repeat("a&")
	case routing.Protobuf:
		if f := FirstList(r.Body.Messages[0]); f != nil {
			return Wrap(r, repeat(protoField(f.Number(), "")))
		}
		return Nested(r, n)
	}
	if r.Pattern == "POST /api/allowed" {
		return "[" + repeat("{},") + "{}]"
	}
	return Wrap(r, `{"bucket":"`+Bucket+`","keys":[`+repeat(`"",`)+`""]}`)
}

// routes.Nested returns a site call with up to n empty items in a nested list: the stamps of its fence.
func Nested(r routing.Route, n int64) string {
	return Wrap(r, protoField(1000, strings.Repeat(protoField(4, ""), int(min(n, (r.Body.BytesMax-slack)/2)))))
}

// FirstList returns the first repeated field of a message, or nil.
func FirstList(m protoreflect.MessageDescriptor) protoreflect.FieldDescriptor {
	for i := range m.Fields().Len() {
		if f := m.Fields().Get(i); f.IsList() {
			return f
		}
	}
	return nil
}

func protoField(n protowire.Number, value string) string {
	return string(protowire.AppendString(protowire.AppendTag(nil, n, protowire.BytesType), value))
}

// xmlDocument returns a document with items at a place where the operation's parser collects them, if it has one.
func xmlDocument(r routing.Route, items func(name string) string) string {
	path := strings.Fields(cmp.Or(map[string]string{
		"CompleteMultipartUpload":            "CompleteMultipartUpload Part ChecksumCRC32",
		"DeleteObjects":                      "Delete Object Key",
		"PutBucketAcl":                       "AccessControlPolicy AccessControlList Grant",
		"PutBucketCors":                      "CORSConfiguration CORSRule AllowedOrigin",
		"PutBucketEncryption":                "ServerSideEncryptionConfiguration Rule BlockedEncryptionTypes EncryptionType",
		"PutBucketLifecycleConfiguration":    "LifecycleConfiguration Rule Filter And Tag",
		"PutBucketNotificationConfiguration": "NotificationConfiguration QueueConfiguration Event",
		"PutBucketReplication":               "ReplicationConfiguration Rule",
		"PutBucketWebsite":                   "WebsiteConfiguration RoutingRules RoutingRule",
	}[r.Audit], "Tagging TagSet Tag Key"))
	var before, after string
	for _, name := range path[:len(path)-1] {
		before, after = before+"<"+name+">", "</"+name+">"+after
	}
	return before + items(path[len(path)-1]) + after
}
