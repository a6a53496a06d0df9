// Package importer migrates the objects of another S3 store into cairn while clients keep working.
package importer
