package io.callboard.sdk.internal;

import java.io.IOException;
import java.io.InputStream;
import java.lang.StackWalker.StackFrame;
import java.lang.classfile.ClassFile;
import java.lang.classfile.ClassModel;
import java.lang.classfile.CodeElement;
import java.lang.classfile.CodeModel;
import java.lang.classfile.MethodModel;
import java.lang.classfile.Opcode;
import java.lang.classfile.instruction.FieldInstruction;
import java.lang.classfile.instruction.InvokeDynamicInstruction;
import java.lang.classfile.instruction.InvokeInstruction;
import java.lang.classfile.instruction.LineNumber;
import java.lang.constant.ClassDesc;
import java.lang.constant.DirectMethodHandleDesc;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Stream;

/**
 * Finds the clocks and random values that a workflow function uses outside its steps. The JVM cannot intercept these calls, so this reads
 * the bytecode of the methods that use a workflow's handle, and of the application's methods that those call.
 */
final class NativeValues {
  /**
   * A call that returns another value in each replay.
   *
   * @param isClock false for a random value
   * @param call such as {@code Instant.now}
   * @param place the application's class and line
   */
  record Finding(boolean isClock, String call, String place) {}

  /** A method, with its class as bytecode names it. */
  private record Method(String owner, String name, String descriptor) {}

  private static final int METHODS_MAX = 1_024;
  private static final int FRAMES_MAX = 64;
  /** {@code System.nanoTime} is missing, because it usually only measures. */
  private static final Set<String> CLOCKS = Set.of("java/lang/System.currentTimeMillis", "java/util/Calendar.getInstance",
      "java/time/Clock.instant", "java/time/Clock.millis", "java/time/InstantSource.instant", "java/time/InstantSource.millis");
  private static final Set<String> RANDOMS = Set.of("java/util/UUID.randomUUID", "java/lang/Math.random", "java/lang/StrictMath.random",
      "java/util/concurrent/ThreadLocalRandom.current", "java/util/random/RandomGenerator.getDefault");
  private static final Set<String> GENERATORS = Set.of("java/util/Random", "java/util/SplittableRandom", "java/security/SecureRandom");
  /** These run their lambdas at once. Any other lambda may end up in a step. */
  private static final List<String> LAMBDA_RUNNERS = List.of("java/util/stream/", "java/util/List", "java/util/Map", "java/util/Optional", "java/lang/Iterable");
  private static final StackWalker WALKER = StackWalker.getInstance(StackWalker.Option.RETAIN_CLASS_REFERENCE);
  private static final ClassValue<Map<String, List<Finding>>> KNOWN = new ClassValue<>() {
    @Override
    protected Map<String, List<Finding>> computeValue(Class<?> type) {
      return new ConcurrentHashMap<>();
    }
  };

  private static final ClassValue<List<String>> ORGANISATIONS = new ClassValue<>() {
    @Override
    protected List<String> computeValue(Class<?> type) {
      return organisationOf(type.getName());
    }
  };

  private final Class<?> root;
  private final Map<String, Optional<ClassModel>> classes = new HashMap<>();
  private final Set<Method> methods = new HashSet<>();
  private final List<Finding> found = new ArrayList<>();
  private boolean hasFixedClock;

  private NativeValues(Class<?> root) {
    this.root = root;
  }

  /** Returns the findings in the application's methods on the current thread's stack. */
  static List<Finding> onStack() {
    List<StackFrame> frames = WALKER.walk(all -> all.limit(FRAMES_MAX).filter(it -> NativeWait.isApplication(it.getClassName())).toList());
    // A library that wraps the function, such as a timer or a retry, may read the clock for its own purposes.
    return frames.stream().filter(it -> isRelated(frames.getFirst(), it)).flatMap(NativeValues::findIn).toList();
  }

  private static Stream<Finding> findIn(StackFrame frame) {
    Class<?> type = frame.getDeclaringClass();
    return KNOWN.get(type).computeIfAbsent(frame.getMethodName() + frame.getDescriptor(), _ -> {
      NativeValues search = new NativeValues(type);
      search.read(new Method(type.getName().replace('.', '/'), frame.getMethodName(), frame.getDescriptor()));
      return List.copyOf(search.found);
    }).stream();
  }

  private static boolean isRelated(StackFrame first, StackFrame second) {
    return ORGANISATIONS.get(first.getDeclaringClass()).equals(ORGANISATIONS.get(second.getDeclaringClass()));
  }

  /** Returns the first two parts of a class's package. A fat jar hides any other border to a library. */
  private static List<String> organisationOf(String type) {
    String[] parts = type.split("[./]");
    return Arrays.asList(parts).subList(0, Math.min(2, parts.length - 1));
  }

  private static boolean isClock(Method method) {
    return CLOCKS.contains(method.owner + "." + method.name)
        || method.owner.startsWith("java/time/") && method.name.equals("now")
        || method.equals(new Method("java/util/Date", "<init>", "()V"));
  }

  private static boolean isRandom(Method method) {
    return RANDOMS.contains(method.owner + "." + method.name)
        || GENERATORS.contains(method.owner) && method.name.equals("<init>") && method.descriptor.equals("()V")
        || method.equals(new Method("java/util/Collections", "shuffle", "(Ljava/util/List;)V"));
  }

  private static boolean runsLambda(Method method) {
    return LAMBDA_RUNNERS.stream().anyMatch(method.owner::startsWith) && method.descriptor.contains("Ljava/util/function/")
        || method.owner.equals("io/callboard/sdk/Workflow") && method.name.equals("async");
  }

  private static Optional<Method> lambdaOf(InvokeDynamicInstruction call) {
    if (call.bootstrapArgs().size() > 1 && call.bootstrapArgs().get(1) instanceof DirectMethodHandleDesc target) {
      return Optional.of(new Method(nameOf(target.owner()), target.methodName(), target.lookupDescriptor()));
    }
    return Optional.empty();
  }

  private void read(Method method) {
    if (methods.size() == METHODS_MAX || !methods.add(method)) {
      return;
    }
    String type = simpleName(method.owner);
    String place = type;
    Optional<Method> lambda = Optional.empty();
    for (CodeElement element : codeOf(method)) {
      if (element instanceof LineNumber line) {
        place = type + ":" + line.line();
      } else if (element instanceof FieldInstruction field && field.opcode() == Opcode.GETSTATIC && GENERATORS.contains(nameOf(field.typeSymbol()))) {
        // All runs share this generator, so a seed does not help.
        found.add(new Finding(false, field.name().stringValue(), place));
      } else if (element instanceof InvokeDynamicInstruction call) {
        lambda = lambdaOf(call);
      } else if (element instanceof InvokeInstruction call) {
        Method called = new Method(call.owner().asInternalName(), call.name().stringValue(), call.type().stringValue());
        if (lambda.isPresent() && runsLambda(called)) {
          onCall(lambda.get(), place);
        }
        lambda = Optional.empty();
        onCall(called, place);
      }
    }
  }

  private void onCall(Method called, String place) {
    hasFixedClock |= called.owner.equals("java/time/Clock") && called.name.equals("fixed");
    boolean readsClockObject = called.owner.equals("java/time/Clock") || called.descriptor.startsWith("(Ljava/time/Clock;");
    if (hasFixedClock && readsClockObject) {
      return;
    }
    if (isClock(called) || isRandom(called)) {
      String type = simpleName(called.owner);
      found.add(new Finding(isClock(called), called.name.equals("<init>") ? "new " + type + "()" : type + "." + called.name, place));
    } else if (ORGANISATIONS.get(root).equals(organisationOf(called.owner)) && NativeWait.isApplication(called.owner.replace('/', '.'))) {
      read(called);
    }
  }

  private List<CodeElement> codeOf(Method method) {
    try {
      return classes.computeIfAbsent(method.owner, this::parse).stream()
          .flatMap(type -> type.methods().stream())
          .filter(it -> it.methodName().equalsString(method.name) && it.methodType().equalsString(method.descriptor))
          .findFirst().flatMap(MethodModel::code).map(CodeModel::elementList).orElse(List.of());
    } catch (IllegalArgumentException _) {
      // The class file is of a format that this JVM cannot parse.
      return List.of();
    }
  }

  private Optional<ClassModel> parse(String owner) {
    try (InputStream file = root.getResourceAsStream("/" + owner + ".class")) {
      return file == null ? Optional.empty() : Optional.of(ClassFile.of().parse(file.readAllBytes()));
    } catch (IOException _) {
      return Optional.empty();
    }
  }

  private static String nameOf(ClassDesc type) {
    String descriptor = type.descriptorString();
    return type.isClassOrInterface() ? descriptor.substring(1, descriptor.length() - 1) : descriptor;
  }

  private static String simpleName(String owner) {
    return owner.substring(owner.lastIndexOf('/') + 1);
  }
}
