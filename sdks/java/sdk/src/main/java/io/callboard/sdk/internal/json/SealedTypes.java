package io.callboard.sdk.internal.json;

import com.fasterxml.jackson.annotation.JsonIgnoreProperties;
import com.fasterxml.jackson.annotation.JsonTypeInfo;
import com.fasterxml.jackson.databind.cfg.MapperConfig;
import com.fasterxml.jackson.databind.introspect.Annotated;
import com.fasterxml.jackson.databind.introspect.AnnotatedClass;
import com.fasterxml.jackson.databind.introspect.JacksonAnnotationIntrospector;
import com.fasterxml.jackson.databind.jsontype.NamedType;
import java.lang.reflect.Modifier;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/**
 * Extends Jackson's annotation handling to sealed types. Their permitted subclasses become subtypes. Unless annotations
 * specify otherwise, a field {@code "@type"} holds the simple name of the value's class.
 */
final class SealedTypes extends JacksonAnnotationIntrospector {
  private static final long serialVersionUID = 1L;
  /**
   * The Jackson setting that writes the class name to {@code "@type"}. The setting is read from an annotation, because
   * the other ways to create one differ between Jackson versions.
   */
  private static final JsonTypeInfo.Value NAMED = JsonTypeInfo.Value.from(Named.class.getAnnotation(JsonTypeInfo.class));

  @JsonTypeInfo(use = JsonTypeInfo.Id.SIMPLE_NAME, property = "@type")
  private interface Named {}

  @Override
  public JsonTypeInfo.Value findPolymorphicTypeInfo(MapperConfig<?> config, Annotated annotated) {
    JsonTypeInfo.Value declared = super.findPolymorphicTypeInfo(config, annotated);
    // Add a type name only if the declared type is sealed. A value that is declared as a subtype needs no type name.
    if (declared != null || !isSealed(annotated)) {
      return declared;
    }
    Class<?> sealed = annotated.getRawType();
    Class<?> unnamed = Modifier.isAbstract(sealed.getModifiers()) ? null : sealed;
    return NAMED.withDefaultImpl(unnamed);
  }

  @Override
  public List<NamedType> findSubtypes(Annotated annotated) {
    List<NamedType> declared = super.findSubtypes(annotated);
    if (declared != null || !isSealed(annotated)) {
      return declared;
    }
    List<NamedType> subtypes = new ArrayList<>();
    collect(annotated.getRawType(), subtypes);
    if (super.findPolymorphicTypeInfo(null, annotated) == null) {
      checkNames(annotated.getRawType(), subtypes);
    }
    return subtypes;
  }

  @Override
  public JsonIgnoreProperties.Value findPropertyIgnoralByName(MapperConfig<?> config, Annotated annotated) {
    // Turn off ignoreUnknown, which would hide unknown fields from the codec. The codec must see
    // them to preserve them, and never treats them as an error.
    return super.findPropertyIgnoralByName(config, annotated).withoutIgnoreUnknown();
  }

  /**
   * Returns whether the type should be treated as sealed. Enums are excluded, although Java seals
   * an enum whose constants have bodies. JDK classes are excluded too, because they are sealed only
   * in some JDK versions.
   */
  private static boolean isSealed(Annotated annotated) {
    return annotated instanceof AnnotatedClass
        && annotated.getRawType().isSealed()
        && !annotated.getRawType().isEnum()
        && !isOfJdk(annotated.getRawType());
  }

  private static boolean isOfJdk(Class<?> type) {
    String module = type.getModule().getName();
    return module != null && (module.startsWith("java.") || module.startsWith("jdk."));
  }

  private static void collect(Class<?> sealed, List<NamedType> subtypes) {
    for (Class<?> permitted : sealed.getPermittedSubclasses()) {
      subtypes.add(new NamedType(permitted));
      if (permitted.isSealed() && !permitted.isEnum()) {
        collect(permitted, subtypes);
      }
    }
  }

  private static void checkNames(Class<?> sealed, List<NamedType> subtypes) {
    Map<String, Class<?>> named = new HashMap<>();
    for (NamedType subtype : subtypes) {
      Class<?> other = named.put(subtype.getType().getSimpleName(), subtype.getType());
      if (other != null && other != subtype.getType()) {
        throw new IllegalArgumentException(
            "two subtypes of " + sealed.getName() + " have the simple name " + other.getSimpleName()
                + "; annotate it with @JsonTypeInfo and @JsonSubTypes");
      }
    }
  }
}
