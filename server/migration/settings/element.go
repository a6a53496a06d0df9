package settings

import (
	"encoding/xml"
	"slices"
	"strings"

	"cairn/s3api/wire/s3xml"
)

// canonical returns a text that is equal for documents that differ only in order, or in elements that are empty or
// false.
func canonical(e *s3xml.Element) string {
	var parts []string
	for _, c := range e.Children {
		if text := canonical(c); text != "" {
			parts = append(parts, "<"+c.Name+">"+text+"</>")
		}
	}
	if len(e.Children) == 0 && e.Value != "false" {
		return strings.TrimSpace(e.Value)
	}
	slices.Sort(parts)
	return strings.Join(parts, "")
}

// parseElement returns the root of a document, or nil if it is not XML. It accepts more than s3xml does, because it
// also reads the error pages of proxies.
func parseElement(doc []byte) *s3xml.Element {
	var root xmlNode
	if xml.Unmarshal(doc, &root) != nil {
		return nil
	}
	return root.toElement()
}

type xmlNode struct {
	XMLName  xml.Name
	Value    string    `xml:",chardata"`
	Children []xmlNode `xml:",any"`
}

func (n *xmlNode) toElement() *s3xml.Element {
	e := s3xml.NewElement(n.XMLName.Local, n.Value)
	for i := range n.Children {
		e.Children = append(e.Children, n.Children[i].toElement())
	}
	return e
}
