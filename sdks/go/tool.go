package callboard

import "callboard.invalid/callboard/pb/typev1"

// Tool offers an action, a declared query or a workflow as a tool of the node's MCP endpoint.
type Tool struct {
	Description string // the text from which a model learns when to use the tool
	Name        string // the default is Type_action, or the workflow's name
	Key         string // the pattern of the actor's key or the run's id, such as "{subject}"; the default is "{key}"
}

// AsTool makes the action a tool.
func AsTool(tool Tool) ActionOption {
	return func(d *typev1.ActionDefinition) { d.Tool = tool.proto() }
}

func (t *Tool) proto() *typev1.ToolOptions {
	if t == nil {
		return nil
	}
	return &typev1.ToolOptions{Name: t.Name, Description: t.Description, Key: t.Key}
}
