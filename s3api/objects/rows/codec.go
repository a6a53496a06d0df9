// Package rows encodes the rows in which the system group stores users, access keys, encryption keys, alarms and the
// audit trail.
//
// A row is the byte 1 and JSON. During an upgrade, nodes with two cairn versions read the same rows, and the older
// version must still be able to read them after a rollback. It rejects a row with an unknown field, because that field
// may limit a permission. So a new field has the tag since:"N", and is written only when the store has format N (see
// topology.Format). A test compares the fields of all rows with the released ones.
package rows

import (
	"bytes"
	"encoding/json"
	"io"
	"reflect"
	"strconv"

	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// first is the first byte of a row.
const first = 1

// Encode returns the row of v in a store of the given format.
func Encode(v any, store topology.Format) ([]byte, error) {
	text, err := JSON(v, store)
	return append([]byte{first}, text...), err
}

// JSON returns v without the fields that the given format does not have yet.
func JSON(v any, store topology.Format) ([]byte, error) {
	if hasLater(reflect.TypeOf(v), store) {
		v = older(reflect.ValueOf(v), store).Interface()
	}
	return json.Marshal(v)
}

// Decode reads the row of a key into a pointer. what is the Op of its errors. Corrupt: the row is damaged.
func Decode(what, key string, value []byte, into any) error {
	if len(value) == 0 || value[0] != first {
		return errs.New(errs.Corrupt, what, key, "the row is damaged, or a newer release has written it")
	}
	d := json.NewDecoder(bytes.NewReader(value[1:]))
	d.DisallowUnknownFields()
	err := d.Decode(into)
	if err == nil {
		if _, err = d.Token(); err == io.EOF {
			return nil
		}
	}
	return &errs.Error{Kind: errs.Corrupt, Op: what, Subject: key, Detail: "the row is damaged", Err: err}
}

// since returns the format in which a field was added, or 0 if every store may write it.
func since(f reflect.StructField) topology.Format {
	n, err := strconv.Atoi(f.Tag.Get("since"))
	if err != nil {
		return 0
	}
	return topology.Format(n)
}

// hasLater reports whether values of a type can have fields that a store of the given format does not have yet. Row
// types are not recursive.
func hasLater(t reflect.Type, store topology.Format) bool {
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return hasLater(t.Elem(), store)
	case reflect.Struct:
		for f := range t.Fields() {
			if f.IsExported() && (since(f) > store || hasLater(f.Type, store)) {
				return true
			}
		}
	}
	return false
}

// older returns a copy of v without the fields that a store of the given format does not have yet.
func older(v reflect.Value, store topology.Format) reflect.Value {
	if !hasLater(v.Type(), store) || v.Kind() != reflect.Struct && v.IsZero() {
		return v
	}
	out := reflect.New(v.Type()).Elem()
	switch v.Kind() {
	case reflect.Pointer:
		out.Set(reflect.New(v.Type().Elem()))
		out.Elem().Set(older(v.Elem(), store))
	case reflect.Slice:
		out.Set(reflect.MakeSlice(v.Type(), v.Len(), v.Len()))
		for i := range v.Len() {
			out.Index(i).Set(older(v.Index(i), store))
		}
	case reflect.Array:
		for i := range v.Len() {
			out.Index(i).Set(older(v.Index(i), store))
		}
	case reflect.Map:
		out.Set(reflect.MakeMap(v.Type()))
		for _, k := range v.MapKeys() {
			out.SetMapIndex(k, older(v.MapIndex(k), store))
		}
	case reflect.Struct:
		out.Set(v)
		for i := range v.NumField() {
			switch f := v.Type().Field(i); {
			case !f.IsExported():
			case since(f) > store:
				out.Field(i).SetZero()
			default:
				out.Field(i).Set(older(v.Field(i), store))
			}
		}
	}
	return out
}
