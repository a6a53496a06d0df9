// Package sitepb contains the messages between two cairn sites. site.proto describes the protocol.
package sitepb

// Names of the calls.
const (
	CallHello    = "hello"
	CallState    = "state"
	CallPut      = "put"
	CallPart     = "part"
	CallComplete = "complete"
	CallCompare  = "compare"
)

// ContentType marks responses. Other S3 stores may respond to a call with 200, but not with this type.
const ContentType = "application/vnd.cairn.site"

// Limits of calls.
const (
	BatchBytesMax         = 8 << 20   // of a body that is signed as a whole
	StreamMessageBytesMax = 128 << 10 // of the message of an aws-chunked body, which has the data of one version or part
	VersionsMax           = 1000      // of a PutRequest
)
