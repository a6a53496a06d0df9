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

// SenderHeader contains the ID of the store that sends a request of an import. The old store's address may lead to the
// sender later, which must not take its own responses for those of the other store.
const SenderHeader = "X-Cairn-Sender"
