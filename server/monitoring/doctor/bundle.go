package doctor

import (
	"archive/zip"
	"bytes"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"cairn/server/status"
)

const redacted = "REDACTED"

// Bundle is the content of a support archive.
type Bundle struct {
	Diagnosis status.Diagnosis
	Status    status.Status
	Workers   []status.Worker
	Traffic   status.Traffic
}

// Zip redacts the bundle in place, and returns its archive.
func (b *Bundle) Zip(now time.Time) ([]byte, error) {
	files := map[string]any{"status.json": &b.Status, "workers.json": &b.Workers, "traffic.json": &b.Traffic}
	for _, content := range files {
		redact(reflect.ValueOf(content), publicTexts())
	}
	files["doctor.json"] = &b.Diagnosis
	var out bytes.Buffer
	archive := zip.NewWriter(&out)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		w, err := archive.CreateHeader(&zip.FileHeader{Name: name, Method: zip.Deflate, Modified: now})
		if err != nil {
			return nil, err
		}
		enc := json.NewEncoder(w)
		enc.SetIndent("", "  ")
		if err := enc.Encode(files[name]); err != nil {
			return nil, err
		}
	}
	err := archive.Close()
	return out.Bytes(), err
}

// publicTexts returns the text fields that a bundle keeps, by type. Any message may quote an object's name or a URL
// with a password, so all other texts are redacted, including those of future fields.
func publicTexts() map[string]string {
	return map[string]string{
		"Status":     "Version StoreID Node Assembly",
		"Node":       "Name Zone State Addresses Version Assembly",
		"Zone":       "Name State",
		"Drive":      "ID Node Zone Path Label Detected State FileSystem",
		"Disk":       "Device Model Health",
		"Group":      "Role Leader Survives",
		"Replica":    "ID Drive Node Zone State",
		"PGs":        "Class Scheme",
		"Plan":       "Class Target Survives Scheme Small ShardsSurvive",
		"ClassUsage": "Class",
		"Condition":  "Name Severity",
		"Trouble":    "Name Node",
		"Problem":    "Kind Zone Drive Node",
		"Scrub":      "Node",
		"Worker":     "Node Name State",
		"Traffic":    "Silent",
	}
}

// redact leaves only numbers, switches, times and public texts in v.
func redact(v reflect.Value, public map[string]string) {
	switch v.Kind() {
	case reflect.String:
		if v.Len() > 0 {
			v.SetString(redacted)
		}
	case reflect.Map, reflect.Interface:
		v.SetZero()
	case reflect.Pointer:
		redact(v.Elem(), public)
	case reflect.Slice, reflect.Array:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			v.SetZero()
		}
		for i := range v.Len() {
			redact(v.Index(i), public)
		}
	case reflect.Struct:
		kept := strings.Fields(public[v.Type().Name()])
		for field, value := range v.Fields() {
			if (field.IsExported() || field.Anonymous) && !slices.Contains(kept, field.Name) {
				redact(value, public)
			}
		}
	}
}
