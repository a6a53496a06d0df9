package storage

import "encoding/binary"

// PartListNumber is the part number under which the metadata refers to the PartList of a multipart version. No manifest
// lists it, so clients never see it. But it is repaired, moved between drives and freed like the parts.
const PartListNumber = PartNumberMax + 1

// PartList says which writes make up a multipart version. From format 7 on, it is stored on the drives when the upload
// is completed. Only salvage reads it. It contains no secrets, and is not encrypted. All numbers are big endian:
//
//	 1  version, 1
//	 4  UploadTag
//	    for each part, in order:
//	16  write ID
//	 8  size
type PartList struct {
	Upload UploadTag
	Parts  []ListedPart
}

// ListedPart is an entry of a PartList.
type ListedPart struct {
	Write WriteID
	Size  int64
}

const (
	partListVersion    = 1
	partListHeadBytes  = 1 + 4
	partListEntryBytes = len(WriteID{}) + 8
)

// Encode returns the list as it is stored.
func (l *PartList) Encode() []byte {
	b := make([]byte, 0, partListHeadBytes+partListEntryBytes*len(l.Parts))
	b = binary.BigEndian.AppendUint32(append(b, partListVersion), uint32(l.Upload))
	for _, p := range l.Parts {
		b = binary.BigEndian.AppendUint64(append(b, p.Write[:]...), uint64(p.Size))
	}
	return b
}

// ParsePartList parses the result of Encode.
func ParsePartList(b []byte) (l PartList, ok bool) {
	if len(b) <= partListHeadBytes || b[0] != partListVersion || (len(b)-partListHeadBytes)%partListEntryBytes != 0 {
		return PartList{}, false
	}
	l.Upload = UploadTag(binary.BigEndian.Uint32(b[1:]))
	for b = b[partListHeadBytes:]; len(b) > 0; b = b[partListEntryBytes:] {
		size := binary.BigEndian.Uint64(b[len(WriteID{}):])
		if size > PutBytesMax {
			return PartList{}, false
		}
		l.Parts = append(l.Parts, ListedPart{Write: WriteID(b), Size: int64(size)})
	}
	return l, true
}
