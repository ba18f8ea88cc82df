<!-- As Doxygen's default layout, but each page begins with its description, and the generated indexes are fewer. -->
<doxygenlayout version="1.0">
  <navindex>
    <tab type="mainpage" visible="yes" title="Start"/>
    <tab type="pages" visible="yes" title="Guide" intro=""/>
    <tab type="filelist" visible="yes" title="Headers" intro="Each header begins with an overview of its part."/>
    <tab type="classlist" visible="yes" title="Classes" intro=""/>
  </navindex>
  <class>
    <includes visible="yes"/>
    <detaileddescription title="Overview"/>
    <inheritancegraph visible="yes"/>
    <memberdecl>
      <nestedclasses visible="yes"/><publictypes/><publicmethods/><publicstaticmethods/>
      <publicattributes/><publicstaticattributes/><friends/>
    </memberdecl>
    <memberdef><typedefs/><enums/><constructors/><functions/><variables/><related/></memberdef>
  </class>
  <file>
    <detaileddescription title="Overview"/>
    <memberdecl><classes visible="yes"/><typedefs/><enums/><functions/><variables/></memberdecl>
    <memberdef><typedefs/><enums/><functions/><variables/></memberdef>
  </file>
</doxygenlayout>
