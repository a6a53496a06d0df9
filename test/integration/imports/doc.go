// Package imports tests the import of another store: from a second cairn behind a faulty link, and with the tag
// "stores" from a real MinIO.
package imports
