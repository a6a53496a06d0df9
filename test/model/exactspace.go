package model

import (
	"fmt"
	"math"
	"slices"

	"cairn/server/status"
)

// compareSpace checks the claims of 'cairn usage' about the drives. Only uploads and data of earlier formats are
// estimated, and the rest takes what the store's schemes make of it.
func (x *exactClient) compareSpace(classes []status.ClassUsage) error {
	var st status.Status
	if err := x.site.runJSON(&st, "status"); len(st.PGs) == 0 {
		return fmt.Errorf("status shows no placement groups: %w", err)
	}
	lowest, highest := math.Inf(1), 0.0
	for _, pg := range st.PGs {
		var k, m int
		if _, err := fmt.Sscanf(pg.Scheme, "%d+%d", &k, &m); err != nil {
			return err
		}
		overhead := float64(k+m) / float64(k)
		lowest, highest = min(lowest, overhead), max(highest, overhead)
	}
	for _, c := range classes {
		all := c.Bytes + c.HistoryBytes + c.UploadBytes
		least, most := x.chunkBytes(c.Class)
		least, most = least*lowest, (most+1.5*float64(c.HistoryBytes+c.EstimatedBytes))*highest
		switch {
		case c.EstimatedBytes != c.UploadBytes, c.EstimatedBytes > all:
			return fmt.Errorf("the usage of %s is %+v, want an estimate only for uploads", x.name, c)
		case c.EstimatedBytes == 0 && float64(c.DriveBytes) < least, float64(c.DriveBytes) > most:
			return fmt.Errorf("the usage of %s is %+v, want %.0f to %.0f bytes on drives", x.name, c, least, most)
		case c.SavedBytes != 0 && (all == 0 || c.Class == "STANDARD"):
			return fmt.Errorf("the usage of %s is %+v, want no savings", x.name, c)
		}
	}
	return nil
}

// chunkBytes returns bounds for the stored length of the versions in a class, without redundancy.
func (x *exactClient) chunkBytes(class string) (least, most float64) {
	const slack = 2048 // for data in rows, encryption and padding
	compresses := slices.Contains([]string{"GLACIER", "DEEP_ARCHIVE", "INTELLIGENT_TIERING"}, class)
	for _, versions := range x.keys {
		for _, v := range filter(versions, func(v *exactVersion) bool { return v.class == class && !v.marker }) {
			if most += 1.01*float64(len(v.data)) + slack; !compresses {
				least += float64(max(0, len(v.data)-slack))
			}
		}
	}
	return least, most
}
