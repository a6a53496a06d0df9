package apply

// Schema returns the JSON Schema of a file, for a JSON encoder.
func Schema() any {
	return fileShape().schema().with(object{"$schema": "http://json-schema.org/draft-07/schema#", "title": "cairn apply"})
}

func (s shape) schema() object {
	var o object
	switch s.kind {
	case textKind:
		if o = (object{"enum": s.enum}); s.enum == nil { // cairn reads 0123 and no as texts
			o = object{"type": []string{"string", "number", "boolean"}}
		}
	case numberKind:
		o = object{"type": "integer", "minimum": 0}
	case boolKind:
		o = object{"type": "boolean"}
	case documentKind:
		o = object{"type": []string{"object", "string"}, "required": []string{"Statement"}}
	case listKind:
		o = object{"type": "array", "items": s.item.schema()}
	case mapKind:
		o = object{"type": "object", "additionalProperties": s.item.schema()}
	case recordKind:
		o = object{"type": "object", "additionalProperties": false, "properties": object{}}
		for _, f := range s.fields {
			if o.child("properties")[f.name] = f.schema(); f.has(required) {
				o["required"] = append(asList(o["required"]), f.name)
			}
		}
	}
	if s.has(removable) && s.kind == recordKind {
		o["type"], o["pattern"] = []string{"object", "string"}, "^none$"
	}
	if s.help != "" {
		o["description"] = s.help
	}
	return o
}
