package io.callboard.sdk.internal.json;

import com.fasterxml.jackson.annotation.JsonIgnoreProperties;
import com.fasterxml.jackson.databind.AnnotationIntrospector;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.cfg.MapperConfig;
import com.fasterxml.jackson.databind.introspect.Annotated;
import com.fasterxml.jackson.databind.introspect.AnnotationIntrospectorPair;

/**
 * Wraps the annotation introspector of a user's mapper to disable
 * {@code @JsonIgnoreProperties(ignoreUnknown = true)}. That annotation would hide unknown fields
 * from the codec. The codec must see them to preserve them, and never treats them as an error.
 */
final class UnknownFieldIntrospector extends AnnotationIntrospectorPair {
  private static final long serialVersionUID = 1L;

  private UnknownFieldIntrospector(AnnotationIntrospector own) {
    super(own, AnnotationIntrospector.nopInstance());
  }

  @Override
  public JsonIgnoreProperties.Value findPropertyIgnoralByName(MapperConfig<?> config, Annotated annotated) {
    return super.findPropertyIgnoralByName(config, annotated).withoutIgnoreUnknown();
  }

  /** Returns a copy of the mapper that reports unknown fields, or the mapper itself if it cannot be copied. */
  static ObjectMapper of(ObjectMapper mapper) {
    ObjectMapper copy;
    try {
      copy = mapper.copy();
    } catch (IllegalStateException e) {
      // The mapper is a subclass that does not override copy().
      return mapper;
    }
    return copy.setAnnotationIntrospectors(
        copy.getSerializationConfig().getAnnotationIntrospector(),
        new UnknownFieldIntrospector(copy.getDeserializationConfig().getAnnotationIntrospector()));
  }
}
