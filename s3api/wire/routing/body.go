package routing

import (
	"bytes"
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// Format is the encoding of a request's body. It decides what counts as an item.
type Format uint8

// The formats of bodies.
const (
	None     Format = iota // the body is not read
	Stream                 // it is passed on in pieces, and never in memory as a whole
	Opaque                 // it is encrypted or wrapped, so only its handler can count its items
	XML                    // items are elements
	JSON                   // items are the members of arrays and objects
	Form                   // items are parameters
	Protobuf               // items are the members of the outermost message's lists
)

// Body contains the limits of a request's body.
type Body struct {
	Format   Format
	BytesMax int64
	ItemsMax int64
	Messages []protoreflect.MessageDescriptor // of Protobuf: all types as which the message is decoded
}

// SmallJSON returns the limits of a route that takes a few settings, or nothing.
func SmallJSON() Body { return Body{Format: JSON, BytesMax: 64 << 10, ItemsMax: 10_000} }

// DecodedBytesMax limits the memory of a decoded Protobuf message, whose nested lists ItemsMax does not cover. The
// largest batch that a site sends, 256 versions with a thousand metadata fields each, needs about 30 MiB.
const DecodedBytesMax = 48 << 20

// Estimates of what decoders allocate.
const (
	itemBytes    = 128 // for an item of a text format
	escapeBytes  = 12  // for a character that a response escapes when it repeats a value, as DeleteObjects does
	textCopies   = 4   // encoding/json doubles its buffer while it reads, and then copies each string
	messageBytes = 64  // for a Protobuf message without fields, and the pointer to it
	fieldBytes   = 16  // for each field that its type has
	memberBytes  = 48  // for a member of a list that grows
	depthMax     = 32  // of Protobuf messages
)

// TooLarge returns the error for a body of more than BytesMax.
func (b *Body) TooLarge() error {
	return fmt.Errorf("the request's body exceeds the limit of %d bytes", b.BytesMax)
}

// Measure estimates the memory of a document's decoded form, in bytes, without decoding it. The error names the limit
// that the document exceeds.
func (b *Body) Measure(doc []byte) (int64, error) {
	var items int64
	size := int64(len(doc))
	switch b.Format {
	case XML:
		items = int64(bytes.Count(doc, []byte("<")) - bytes.Count(doc, []byte("</")))
		escaped := int64(bytes.Count(doc, []byte(`"`)) + bytes.Count(doc, []byte("'")) + bytes.Count(doc, []byte(">")) + bytes.Count(doc, []byte("&")) +
			bytes.Count(doc, []byte("\n")) + bytes.Count(doc, []byte("\r")) + bytes.Count(doc, []byte("\t")))
		size = min(size+items*itemBytes+escaped*escapeBytes, DecodedBytesMax)
	case Form:
		items = int64(bytes.Count(doc, []byte("&"))) + 1
		size = size*textCopies + items*itemBytes
	case JSON:
		items = jsonItems(doc)
		size = size*textCopies + items*itemBytes
	case Protobuf:
		size *= int64(len(b.Messages))
		for _, m := range b.Messages {
			n, err := measureMessage(doc, m, &size, 0)
			if err != nil {
				return 0, err
			}
			items += n
		}
	default:
		size *= textCopies
	}
	if items > b.ItemsMax {
		return 0, fmt.Errorf("the request's body exceeds the limit of %d items", b.ItemsMax)
	}
	return size, nil
}

// jsonItems counts the members of all arrays and objects. An empty one counts as if it had one member.
func jsonItems(doc []byte) (n int64) {
	quoted := false
	for i := 0; i < len(doc); i++ {
		switch c := doc[i]; {
		case c == '"':
			quoted = !quoted
		case quoted && c == '\\':
			i++
		case !quoted && (c == ',' || c == '[' || c == '{'):
			n++
		}
	}
	return n
}

// measureMessage adds the memory of a message's structs and lists to size, and returns the members of its own lists.
func measureMessage(doc []byte, m protoreflect.MessageDescriptor, size *int64, depth int) (members int64, err error) {
	fields := m.Fields()
	*size += messageBytes + fieldBytes*int64(fields.Len())
	for len(doc) > 0 && *size <= DecodedBytesMax {
		number, kind, n := protowire.ConsumeField(doc)
		if n < 0 || kind == protowire.StartGroupType || depth > depthMax {
			return 0, errors.New("the request's message is malformed")
		}
		var value []byte
		if _, _, tag := protowire.ConsumeTag(doc); kind == protowire.BytesType {
			value, _ = protowire.ConsumeBytes(doc[tag:])
		}
		doc = doc[n:]
		f := fields.ByNumber(number)
		if f == nil {
			continue
		}
		count := int64(0)
		if f.IsPacked() {
			count = max(1, int64(len(value)))
		} else if f.Cardinality() == protoreflect.Repeated {
			count = 1
		}
		members += count
		if f.Message() == nil {
			*size += count * memberBytes
		} else if _, err := measureMessage(value, f.Message(), size, depth+1); err != nil {
			return 0, err
		}
	}
	if *size > DecodedBytesMax {
		return 0, fmt.Errorf("the request's message exceeds the limit of %d bytes in its decoded form", DecodedBytesMax)
	}
	return members, nil
}
