package main

import (
	"context"
	"fmt"
	"strings"

	"google.golang.org/grpc"

	"callboard.invalid/callboard"
	pb "callboard.invalid/callboard/pb/controlv1"
	"callboard.invalid/callboard/pb/typev1"
)

type adminFields struct {
	Name, Prefix, Letter string
	Spec                 spec
	Paused               bool
	Revision             uint64
	IfGeneration         uint64 `json:"if_generation"`
	AfterMs              int64  `json:"after_ms"`
	TimeMs               int64  `json:"time_ms"`
	SourceType           string `json:"source_type"`
}

type spec struct {
	target
	Cron, Overlap string
	EveryMs       uint64 `json:"every_ms"`
	EveryMonths   uint32 `json:"every_months"`
	TimeZone      string `json:"time_zone"`
	JitterMs      uint64 `json:"jitter_ms"`
	CatchUpMs     uint64 `json:"catch_up_ms"`
	StartsAtMs    int64  `json:"starts_at_ms"`
	EndsAtMs      int64  `json:"ends_at_ms"`
	MaxFirings    uint64 `json:"max_firings"`
}

func (t target) actor() *typev1.ActorId { return &typev1.ActorId{Type: t.Type, Key: t.Key} }

func (s spec) proto() *pb.ScheduleSpec {
	p := &pb.ScheduleSpec{
		Target: s.actor(), Action: s.Action, Metadata: s.Metadata, TimeZone: s.TimeZone, JitterMs: s.JitterMs,
		CatchupWindowMs: s.CatchUpMs, StartsAtMs: s.StartsAtMs, EndsAtMs: s.EndsAtMs, MaxFirings: s.MaxFirings,
		Overlap: pb.Overlap(pb.Overlap_value["OVERLAP_"+strings.ToUpper(s.Overlap)]),
	}
	if s.Argument != nil {
		p.Argument = &pb.ScheduleSpec_Payload{Payload: must(callboard.Encode(s.Argument))}
	}
	switch {
	case s.AtMs != 0:
		p.When = &pb.ScheduleSpec_AtMs{AtMs: s.AtMs}
	case s.EveryMs != 0:
		p.When = &pb.ScheduleSpec_IntervalMs{IntervalMs: s.EveryMs}
	case s.EveryMonths != 0:
		p.When = &pb.ScheduleSpec_IntervalMonths{IntervalMonths: s.EveryMonths}
	case s.Cron != "":
		p.When = &pb.ScheduleSpec_Cron{Cron: s.Cron}
	default:
		p.When = &pb.ScheduleSpec_DelayMs{DelayMs: uint64(s.DelayMs)}
	}
	return p
}

func (c *command) administer(ctx context.Context, conn grpc.ClientConnInterface) (any, error) {
	switch {
	case strings.Contains(c.Op, "schedule"):
		return c.schedules(ctx, pb.NewSchedulesServiceClient(conn))
	case strings.Contains(c.Op, "dead_letter"):
		return c.deadLetters(ctx, pb.NewDeadLettersServiceClient(conn))
	}
	return c.actors(ctx, pb.NewActorsServiceClient(conn))
}

func noValue(_ any, err error) (any, error) { return nil, err }

func oneSchedule(response interface{ GetSchedule() *pb.Schedule }, err error) (any, error) {
	return describeSchedule(response.GetSchedule()), err
}

func describeSchedule(s *pb.Schedule) object {
	if s == nil {
		return nil
	}
	argument := decoded(s.Spec.GetPayload())
	if value := s.Spec.GetJson(); value != nil {
		argument = value.AsInterface()
	}
	return object{
		"name": s.Name, "type": s.Spec.GetTarget().GetType(), "key": s.Spec.GetTarget().GetKey(), "action": s.Spec.GetAction(),
		"argument": argument, "paused": s.Paused, "generation": s.Generation, "next_ms": orNull(s.NextMs), "fired": s.Fired,
		"missed": s.Missed, "failed": s.Failed, "last_fired_ms": orNull(s.LastFiredMs), "last_error": orNull(s.LastError),
	}
}

func (c *command) schedules(ctx context.Context, stub pb.SchedulesServiceClient) (any, error) {
	switch c.Op {
	case "create_schedule":
		return oneSchedule(stub.CreateSchedule(ctx, &pb.CreateScheduleRequest{Name: c.Name, Spec: c.Spec.proto(), Paused: c.Paused}))
	case "update_schedule":
		return oneSchedule(stub.UpdateSchedule(ctx, &pb.UpdateScheduleRequest{Name: c.Name, Spec: c.Spec.proto(), IfGeneration: c.IfGeneration}))
	case "get_schedule":
		return oneSchedule(stub.GetSchedule(ctx, &pb.GetScheduleRequest{Name: c.Name}))
	case "pause_schedule":
		return oneSchedule(stub.PauseSchedule(ctx, &pb.PauseScheduleRequest{Name: c.Name}))
	case "resume_schedule":
		return oneSchedule(stub.ResumeSchedule(ctx, &pb.ResumeScheduleRequest{Name: c.Name}))
	case "trigger_schedule":
		return oneSchedule(stub.TriggerSchedule(ctx, &pb.TriggerScheduleRequest{Name: c.Name}))
	case "delete_schedule":
		return noValue(stub.DeleteSchedule(ctx, &pb.DeleteScheduleRequest{Name: c.Name}))
	case "preview_schedule":
		r, err := stub.PreviewSchedule(ctx, &pb.PreviewScheduleRequest{Spec: c.Spec.proto(), Count: uint32(c.Count), AfterMs: c.AfterMs})
		return r.GetTimesMs(), err
	}
	var all []object
	for token := ""; ; {
		page, err := stub.ListSchedules(ctx, &pb.ListSchedulesRequest{NamePrefix: c.Prefix, PageToken: token})
		for _, schedule := range page.GetSchedules() {
			all = append(all, describeSchedule(schedule))
		}
		if token = page.GetNextPageToken(); token == "" {
			return all, err
		}
	}
}

func describeActor(id *typev1.ActorId) any {
	return orNull(callboard.ActorID{System: id.GetSystem(), Type: id.GetType(), Key: id.GetKey()})
}

func (c *command) deadLetters(ctx context.Context, stub pb.DeadLettersServiceClient) (any, error) {
	switch c.Op {
	case "retry_dead_letter":
		return noValue(stub.RetryDeadLetter(ctx, &pb.RetryDeadLetterRequest{Id: c.Letter}))
	case "drop_dead_letter":
		return noValue(stub.DropDeadLetter(ctx, &pb.DropDeadLetterRequest{Id: c.Letter}))
	}
	var all []object
	for token := ""; ; {
		page, err := stub.ListDeadLetters(ctx, &pb.ListDeadLettersRequest{SourceType: c.SourceType, PageToken: token})
		for _, l := range page.GetLetters() {
			all = append(all, object{
				"letter": l.Id, "source": describeActor(l.Source), "target": describeActor(l.Target), "action": l.Action,
				"argument": decoded(l.Payload), "request_id": l.RequestId, "reason": l.Error.GetReason(), "message": l.Error.GetMessage(),
				"attempts": l.Attempts, "created_at_ms": orNull(l.CreatedAtMs), "died_at_ms": orNull(l.DiedAtMs),
			})
		}
		if token = page.GetNextPageToken(); token == "" {
			return all, err
		}
	}
}

func (c *command) actors(ctx context.Context, stub pb.ActorsServiceClient) (any, error) {
	switch c.Op {
	case "checkpoint_actor":
		r, err := stub.CheckpointActor(ctx, &pb.CheckpointActorRequest{Actor: c.actor()})
		return object{"revision": r.GetRevision()}, err
	case "delete_actor":
		r, err := stub.DeleteActor(ctx, &pb.DeleteActorRequest{Actor: c.actor()})
		return object{"revision": r.GetRevision()}, err
	case "deactivate_actor":
		return noValue(stub.DeactivateActor(ctx, &pb.DeactivateActorRequest{Actor: c.actor()}))
	case "history":
		return c.history(ctx, stub)
	case "state_at":
		request := &pb.GetRevisionRequest{Actor: c.actor(), At: &pb.GetRevisionRequest_Revision{Revision: c.Revision}}
		if c.TimeMs != 0 {
			request.At = &pb.GetRevisionRequest_TimeMs{TimeMs: c.TimeMs}
		}
		r, err := stub.GetRevision(ctx, request)
		return object{
			"revision": r.GetRevision().GetRevision(), "committed_at_ms": r.GetRevision().GetCommittedAtMs(),
			"state": decoded(r.GetState()), "tags": r.GetTags(),
		}, err
	case "restore_actor":
		request := &pb.RestoreActorRequest{Actor: c.actor(), At: &pb.RestoreActorRequest_Revision{Revision: c.Revision}}
		if c.TimeMs != 0 {
			request.At = &pb.RestoreActorRequest_TimeMs{TimeMs: c.TimeMs}
		}
		r, err := stub.RestoreActor(ctx, request)
		return object{"revision": r.GetRevision(), "restored": r.GetRestored()}, err
	}
	return nil, fmt.Errorf("unknown command %q", c.Op)
}

func (c *command) history(ctx context.Context, stub pb.ActorsServiceClient) (all []object, _ error) {
	for below := uint64(0); ; {
		page, err := stub.ListRevisions(ctx, &pb.ListRevisionsRequest{Actor: c.actor(), Below: below})
		if len(page.GetRevisions()) == 0 {
			return all, err
		}
		for _, r := range page.Revisions {
			all = append(all, object{"revision": r.Revision, "committed_at_ms": r.CommittedAtMs, "state_bytes": r.StateBytes})
			below = r.Revision
		}
	}
}
