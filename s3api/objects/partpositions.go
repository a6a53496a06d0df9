package objects

import (
	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// An uploader can skip part numbers. Readers know only how many parts an object has, so they name a part by its
// position, from 1 to that count. The metadata keeps the uploader's numbers.

// positionsPage limits how many parts partNumberAt reads at a time.
const positionsPage = 1000

// partNumberAt returns the uploader's number of the part at a position. Position 0 has the number 0, and positions after
// the last part have a number that no part can have.
func partNumberAt(v rangestate.Reader, b Bucket, key storage.Key, row *metapb.ObjectRow, position int) (int, error) {
	count := int(row.GetData().GetParts())
	switch {
	case count == 0 || position == 0:
		return position, nil
	case position > count:
		return storage.PartNumberMax + 1, nil
	}
	higher, _, err := partsAfter(v, b, key, row, count, 1)
	if err != nil || len(higher) == 0 { // no number was skipped
		return position, err
	}
	number := 0
	for left := position; left > 0; left -= positionsPage {
		parts, _, err := partsAfter(v, b, key, row, number, min(left, positionsPage))
		if err != nil {
			return 0, err
		}
		if len(parts) == 0 {
			return 0, errs.New(errs.Corrupt, "parts", string(key), "the object has fewer parts than its count")
		}
		number = int(parts[len(parts)-1].Number)
	}
	return number, nil
}

// partsAfter is Reader.ObjectParts for the request of a client.
func partsAfter(
	v rangestate.Reader, b Bucket, key storage.Key, row *metapb.ObjectRow, number, limit int,
) (parts []*metapb.PartRow, more bool, err error) {
	parts, more, err = v.ObjectParts(b.ID, key, row, number, limit)
	if errs.Is(err, errs.NotFound) { // removed after the row was read: a retry finds its replacement
		err = errs.New(errs.Unavailable, "parts", string(key), "the version was removed while it was read")
	}
	return parts, more, err
}
