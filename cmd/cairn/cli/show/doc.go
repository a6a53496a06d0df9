// Package show prints the documents of package status for operators. A function has the name of the document that it prints.
package show
