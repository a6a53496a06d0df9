package cli

import (
	"bytes"
	"encoding/csv"
	"encoding/json"
	"io"
	"net/url"

	"cairn/storage/base/terminal"
)

// inventoryJSON converts an inventory with a header from CSV to lines of JSON, as it arrives.
type inventoryJSON struct {
	w       io.Writer
	columns []string
	pending bytes.Buffer // an incomplete line; no value contains a line feed
}

func (j *inventoryJSON) Write(p []byte) (int, error) {
	j.pending.Write(p)
	lines := csv.NewReader(bytes.NewReader(j.pending.Next(bytes.LastIndexByte(j.pending.Bytes(), '\n') + 1)))
	lines.FieldsPerRecord = len(j.columns)
	rows, err := lines.ReadAll()
	if err != nil {
		return 0, err
	}
	var out bytes.Buffer
	for _, row := range rows {
		if j.columns == nil {
			j.columns = row
		} else if err := j.encode(&out, row); err != nil {
			return 0, err
		}
	}
	_, err = out.WriteTo(j.w)
	return len(p), err
}

func (j *inventoryJSON) encode(w io.Writer, row []string) (err error) {
	object := map[string]any{}
	for i, value := range row {
		if value == "" {
			continue
		}
		switch name := j.columns[i]; name {
		case "Key":
			if object[name], err = url.PathUnescape(value); err != nil {
				return err
			}
		case "Size":
			object[name] = json.Number(value)
		case "IsLatest", "IsDeleteMarker", "IsMultipartUploaded":
			object[name] = value == "true"
		default:
			object[name] = value
		}
	}
	return terminal.NewEncoder(w).Encode(object)
}
